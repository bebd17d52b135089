/**
 * Repairs the invalid YAML that kubectl and libyaml accept, and that charts and API descriptions
 * therefore contain. Pure.
 */

/** A line up to its value: indentation, indicators, a key, and anchors or tags. */
const LINE_START =
  /( *)((?:[-?:](?: +|(?=[\r\n])))*)((?:[&!]\S* +){0,2}(?:"(?:[^"\\\n]|\\.){0,1024}"|'(?:[^'\n]|''){0,1024}'|[^\s"'[{#&!|>](?:[^\n#]|(?<=\S)#){0,1024}?) *:(?=\s|$))?[ \t]*(?:[&!]\S*[ \t]*)*/y

const FLOW_TOKEN =
  /"[^"\\]*(?:\\[^][^"\\]*)*"|'[^']*(?:''[^']*)*'|#.*|[[\]{}]|[^\s[\]{},:"'#](?:[^\n[\]{},:#]+|:(?!\s)|(?<!\s)#)*/g

/** Caps the indentation that is added, which bounds how much the text grows. */
const MAX_INDENT = 100

/**
 * Adds the spaces and quotes that YAML 1.2 requires. Every line keeps its number.
 * - The later lines of `[…]`, `{…}` and quoted text must be indented more than their key.
 * - So must a `|` or `>` that has a line of its own.
 * - A comment needs a space before it, and so does the colon after an alias.
 * - The `-` in `[+, -]` needs quotes.
 * - `\'` is no escape.
 * - A blank line after an escaped line break is valid, but `yaml` drops it unless it is an escape.
 */
export function repairYaml(text: string): string {
  const pieces: string[] = []
  /** The column of the key or dash that the current value belongs to. */
  let owner = -1
  /** The offset of the line after that key or dash. */
  let belowEntry = 0
  /** Where that key's value is: still to come, in the lines of an unquoted scalar, or complete. */
  let state: 'missing' | 'scalar' | 'complete' = 'missing'
  for (let at = 0; at < text.length;) {
    LINE_START.lastIndex = at
    const [start = '', indent = '', dashes = '', key] = LINE_START.exec(text) ?? []
    const value = at + start.length
    const first = text[value] ?? '\n'
    const hasValue = !'\r\n#'.includes(first)
    const isBlank = start.trim() === '' && '\r\n'.includes(first)
    if (state === 'scalar' && (isBlank || indent.length > owner)) {
      pieces.push(text.slice(at, (at = nextLine(text, at))))
      continue
    }
    const isEntry = key !== undefined || dashes !== ''
    if (isEntry)
      owner = indent.length + (key === undefined ? dashes.trimEnd().length - 1 : dashes.length)
    const isSign = '|>'.includes(first)
    const isBelowOwner = !isEntry && state === 'missing' && indent.length === owner
    // After a blank line or a comment, `yaml` would read the next key as an empty scalar's content.
    if (isSign && isBelowOwner && (at === belowEntry || nextIndent(text, value) > owner))
      pieces.push(' ')
    const end = '"\'[{'.includes(first) ? endOfFlowNode(text, value) : value
    // Leave an unclosed node as it is. The parser reports the error.
    if (end === undefined) return pieces.join('') + text.slice(at)
    at = nextLine(text, end)
    if (isEntry) belowEntry = at
    pieces.push(
      start
        .replace(/(?<=^[-?: ]*\*[\w-]+):(?=\s|$)/, ' :')
        .replace(/^[-?: ]*(?:[&!]\S* +)*".*"/, repairEscapes),
      repairFlowNode(text.slice(value, end), Math.min(owner, MAX_INDENT) + 1),
      text.slice(end, at).replace(end > value ? /^()#/ : /^([|>][-+\d]*)#/, '$1 #'),
    )
    if (hasValue) state = end === value && (isSign || owner >= 0) ? 'scalar' : 'complete'
    else if (isEntry) state = 'missing'
    else if (state === 'scalar') state = 'complete'
  }
  return pieces.join('')
}

function nextLine(text: string, offset: number): number {
  return text.indexOf('\n', offset) + 1 || text.length
}

/** The indentation of the next line that is not blank. Infinity at the end of the text. */
function nextIndent(text: string, offset: number): number {
  const line = /\n( *)[^ \r\n]/g
  line.lastIndex = offset
  return line.exec(text)?.[1]?.length ?? Infinity
}

/** Undefined if the node has no end. */
function endOfFlowNode(text: string, start: number): number | undefined {
  FLOW_TOKEN.lastIndex = start
  let depth = 0
  for (let token; (token = FLOW_TOKEN.exec(text)) !== null;) {
    // An unclosed quote is no token.
    if (depth === 0 && token.index !== start) break
    if (token[0] === '[' || token[0] === '{') depth++
    if (token[0] === ']' || token[0] === '}') depth--
    if (depth === 0) return FLOW_TOKEN.lastIndex
  }
  return undefined
}

function repairFlowNode(node: string, indent: number): string {
  const repairToken = (token: string, at: number) => {
    if (token === '-') return "'-'"
    if (token.startsWith('"')) return repairEscapes(token)
    if (token.startsWith('#') && /\S/.test(node.charAt(at - 1))) return ` ${token}`
    return /^\*[\w-]+$/.test(token) && node[at + token.length] === ':' ? `${token} ` : token
  }
  return node
    .replace(FLOW_TOKEN, repairToken)
    .replace(/\n *(?=[^ \r\n])/g, (found) => found.padEnd(indent + 1))
}

function repairEscapes(quoted: string): string {
  return quoted.replace(/\\(?:\r?\n(?:[ \t]*\r?\n)+|[^])/g, (escape) =>
    escape === "\\'" ? "'" : escape.replace(/\n[ \t]*(?=\r?\n)/g, '\n\\n\\'),
  )
}
