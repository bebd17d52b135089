/**
 * Formats drafted routes as a YAML configuration. Text from the API description is escaped, so that
 * it cannot break out of its value or comment. Pure.
 */
import wrapAnsi from 'wrap-ansi'
import { flowYaml } from '../../config/flow-yaml.ts'
import type { Draft, DraftRoute, Note } from '../../tools/openapi/draft.ts'
import { sanitize, sanitizedJson } from './sanitize.ts'

const WIDTH = 100

const GUIDE = `# Decide each REVIEW, then run: fencing-proxy check --config THIS_FILE --openapi DESCRIPTION
#
# - The first route that matches wins. A write without a route is refused.
# - A GET needs no token, and can be sent twice. If one writes, add a last route for its path, with
#   methods: [GET] and the scope of the data that it changes. See docs/routes/routes.md#writes-by-get.
# - With declare, the client names the scopes that it writes in the header Fencing-Token-Scope.
# - Each resource must have one name. Restrict a {name} that takes both an id and an alias with
#   segments, and set caseInsensitive if the API ignores case.`

export function draftYaml(title: string, upstream: string, { routes, omitted }: Draft): string {
  const anchors = new Map<string, string>()
  const unexpressed = omitted.map((write) => ({
    fact: `no path pattern can express ${write}.`,
    question: 'Write its route by hand.',
  }))
  const noteText = noteWriter([...unexpressed, ...routes.flatMap(({ notes }) => notes)])
  const lines = [
    ...comment(`Routes for ${title.trim().slice(0, WIDTH)}`, ''),
    GUIDE,
    'upstream:',
    `  url: ${scalar(upstream)}`,
    '',
    ...unexpressed.flatMap((note) => comment(noteText(note), '')),
    'routes:',
    ...routes.flatMap((route) => [
      ...route.notes.flatMap((note) => comment(noteText(note), '  ')),
      ...routeLines(route, anchors),
    ]),
  ]
  return `${lines.join('\n')}\n`
}

/**
 * Returns a formatter for `notes`. If several notes share a question, the first prints it with a
 * number, and the others refer to that number.
 */
function noteWriter(notes: readonly Note[]): (note: Note) => string {
  const counts = new Map<string | undefined, number>()
  for (const { question } of notes) counts.set(question, (counts.get(question) ?? 0) + 1)
  const numbers = new Map<string, number>()
  return ({ fact, question }) => {
    const line = (...texts: (string | undefined)[]) => texts.filter(Boolean).join(' ')
    if (question === undefined) return line(fact)
    if (numbers.has(question)) return line(`See (${numbers.get(question)}).`, fact)
    const others = (counts.get(question) ?? 1) - 1
    if (others === 0) return line('REVIEW:', fact, question)
    numbers.set(question, numbers.size + 1)
    const places = others === 1 ? 'one more place' : `${others} more places`
    return line('REVIEW:', fact, question, `This question is (${numbers.size}) in ${places}.`)
  }
}

function routeLines(
  { path, methods, scope, declare, segments = {} }: DraftRoute,
  anchors: Map<string, string>,
): string[] {
  const lines = [`  - path: ${scalar(path)}`]
  if (Object.keys(segments).length > 0) lines.push(`    segments: ${flowYaml(segments, quoted)}`)
  if (methods !== undefined) lines.push(`    methods: [${methods.join(', ')}]`)
  if (scope !== undefined) lines.push(`    scope: ${scalar(scope)}`)
  if (declare !== undefined) lines.push(...declareLines(declare, anchors))
  return lines
}

/**
 * Prints a long list once with a YAML anchor, and later as an alias. `anchors` maps the lists
 * printed so far to their anchors.
 */
function declareLines(patterns: readonly string[], anchors: Map<string, string>): string[] {
  const line = `    declare: ${flowYaml(patterns, quoted)}`
  if (line.length <= WIDTH || patterns.length === 1) return [line]
  const known = anchors.get(line)
  if (known !== undefined) return [`    declare: *${known}`]
  const anchor = `scopes${anchors.size + 1}`
  anchors.set(line, anchor)
  return [`    declare: &${anchor}`, ...patterns.map((pattern) => `      - ${scalar(pattern)}`)]
}

function comment(text: string, indent: string): string[] {
  return wrapAnsi(sanitize(text), WIDTH - indent.length - 2)
    .split('\n')
    .map((line) => `${indent}# ${line}`)
}

function scalar(text: string): string {
  return /^(?:\/|https?:)[\w/{}:.*@$~()=-]*(?<!:)$/.test(text) ? text : quoted(text)
}

/** Quotes text for YAML. Unusual text is written as a JSON string, which is also valid YAML. */
function quoted(text: string): string {
  return /^[ -&(-~]*$/.test(text) ? `'${text}'` : sanitizedJson(text)
}
