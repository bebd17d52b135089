/** Prints drafted routes as a configuration. Text from a description cannot leave its value or comment. Pure. */
import wrapAnsi from 'wrap-ansi'
import type { Draft, DraftRoute } from '../../routing/openapi/draft.ts'
import { sanitize, sanitizedJson } from './sanitize.ts'

const WIDTH = 100

const GUIDE = `# Decide each REVIEW, then run: fencing-proxy check --config THIS_FILE --openapi DESCRIPTION
#
# - The first route that matches wins. A write without a route is refused.
# - With declare, the client names the scopes that it writes in the header Fencing-Token-Scope.
# - Each resource must have one name. Restrict a {name} that takes both an id and an alias with
#   segments, and set caseInsensitive if the API ignores case.`

export function draftYaml(title: string, upstream: string, { routes, omitted }: Draft): string {
  const anchors = new Map<string, string>()
  const lines = [
    ...comment(`Routes for ${title.trim().slice(0, WIDTH)}`, ''),
    GUIDE,
    'upstream:',
    `  url: ${scalar(upstream)}`,
    '',
    ...omitted.flatMap((write) => comment(`REVIEW: no path pattern can express ${write}`, '')),
    'routes:',
    ...routes.flatMap((route) => routeLines(route, anchors)),
  ]
  return `${lines.join('\n')}\n`
}

function routeLines(
  { path, methods, scope, declare, notes }: DraftRoute,
  anchors: Map<string, string>,
): string[] {
  const lines = [...notes.flatMap((note) => comment(note, '  ')), `  - path: ${scalar(path)}`]
  if (methods !== undefined) lines.push(`    methods: [${methods.join(', ')}]`)
  if (scope !== undefined) lines.push(`    scope: ${scalar(scope)}`)
  if (declare !== undefined) lines.push(...declareLines(declare, anchors))
  return lines
}

/** A long list is printed once, with an anchor. `anchors` has the lists that were printed so far. */
function declareLines(patterns: readonly string[], anchors: Map<string, string>): string[] {
  const line = `    declare: [${patterns.map(quoted).join(', ')}]`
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

/** A JSON string is a YAML string. */
function quoted(text: string): string {
  return /^[ -&(-~]*$/.test(text) ? `'${text}'` : sanitizedJson(text)
}
