/**
 * Finds the placeholders of other frameworks in path patterns and scope templates. They are valid
 * literal text here, so they get a warning and are not refused. Pure.
 */

/** The first match counts. The group `name` is the placeholder's name, if it has one. */
const FOREIGN: readonly RegExp[] = [
  // Named groups: Django's re_path, nginx.
  /\(\?P?<(?<name>\w+)>[^)]{0,99}\)/,
  // Mustache, Postman.
  /\{\{ ?(?<name>\w+) ?\}\}/,
  // Template strings.
  /[$#%]\{(?<name>[\w.-]+)\}/,
  // Spring, ASP.NET, axum; then Go, Starlette, API Gateway; then optional and constrained names.
  /\{\*\*?(?<name>\w+)\}/,
  /\{(?<name>\w+)(?:\.\.\.|:path|\+|\*|\?|(?:=|:[[\\.])[^{}]*)\}/,
  // Flask and Django, then Bottle and Rocket.
  /<(?:int|str|string|slug|uuid|path|float):(?<name>\w+)>/,
  /<(?<name>[A-Za-z_][\w-]*)(?:[:.(][^<>]*)?>/,
  // Express, Rails, Gin. A colon after a word or a name is ordinary: /jobs:batch, /{job}:cancel.
  /(?<=^|[/.@(=_~-]|\/v):(?<name>[A-Za-z_]\w*)[*+?]?/,
  /(?<=^|\/)[*#](?<name>[A-Za-z_]\w*)/,
  // Regular expressions, and MQTT's +.
  /\\[dwS][+*]?|\[(?:\^|\w-\w[-\]\w])[^[\]]*\]?[+*]|\[(?:\w-\w)+\]|(?<=[/(])\.[+*]|(?<=^|\/)\+(?=\/|$)/,
  // Next.js, SvelteKit.
  /(?<=^|[/.@_-])\[\[?(?:\.\.\.)?(?<name>[A-Za-z_][\w-]*)(?:=\w+)?\]\]?/,
  // Remix, Play, nginx. OData and FHIR have real segments that begin with $.
  /(?<![A-Za-z0-9$])\$(?!(?:batch|metadata|value|ref|count|links|each|query|entity|all|crossjoin|validate|export|import|everything|expand|lookup|meta|merge|match|apply|process|submit|convert|graphql)\b)(?:(?<name>[A-Za-z_]\w*)|\d)/,
  // printf.
  /%[sd]\b/,
]

export interface Placeholder {
  /** The placeholder as it was written: `<int:id>`. */
  readonly found: string
  /** Its equivalent in a path: `{id:int}`. */
  readonly inPath: string
  /** Its equivalent in a scope: `{id}`. */
  readonly inScope: string
}

/** One placeholder of another framework in `text`, if it has any. */
export function findPlaceholder(text: string): Placeholder | undefined {
  // The names of query parameters and headers may have any character.
  const searched = text.replace(/\{(query|header)\.[^{}]*\}/g, '{$1.name}')
  for (const pattern of FOREIGN) {
    const match = pattern.exec(searched)
    if (match === null) continue
    const [found] = match
    const name = match.groups?.['name'] ?? 'name'
    return { found, inPath: `{${name}${suffixOf(found)}}`, inScope: `{${name}}` }
  }
  return undefined
}

function suffixOf(placeholder: string): string {
  if (/<int:|:int>|\\d|\[0-9\]/.test(placeholder)) return ':int'
  if (/<uuid:|:uuid>/.test(placeholder)) return ':uuid'
  return /<path:|:path[>}]|\.\.|^\{?\*|^[:{.].*[*+]\}?$/.test(placeholder) ? '**' : ''
}

/** A warning if the path pattern has such a placeholder. */
export function pathWarning(path: string): string | undefined {
  const placeholder = findPlaceholder(path)
  if (placeholder === undefined) return undefined
  const { found, inPath } = placeholder
  // In ${id}, the part {id} is a valid placeholder, so only the $ is literal.
  const literal = found.endsWith('}') ? found.charAt(0) : found
  return `${path}: ${found} is not a placeholder here, so the route matches only paths with a literal "${literal}"; write ${inPath}`
}

/** A warning if the scope template has such a placeholder. */
export function scopeWarning(scope: string): string | undefined {
  const placeholder = findPlaceholder(scope)
  if (placeholder === undefined) return undefined
  const { found, inScope } = placeholder
  const effect = found.endsWith('}')
    ? `its ${found.charAt(0)} becomes part of every scope`
    : 'it is literal text and different resources share one scope'
  return `${scope}: ${found} is not a placeholder here, so ${effect}; write ${inScope}`
}
