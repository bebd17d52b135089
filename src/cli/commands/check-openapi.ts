/** `fencing-proxy check --openapi`: prints what the routes do with each write of an API. */
import { groupBy } from '../../base/lists.ts'
import type { Config } from '../../config/config.ts'
import { coverageOf, type Coverage } from '../../tools/openapi/coverage.ts'
import { doubtsOf } from '../../tools/openapi/doubts.ts'
import { loadDescription } from '../description.ts'
import type { Host } from '../host.ts'
import { routesOf } from '../output/check.ts'
import { sanitize, sanitizedJson } from '../output/sanitize.ts'

export interface CoverageFlags {
  readonly basePath?: string
  readonly json?: boolean
}

export async function checkDescription(
  host: Host,
  config: Config,
  file: string,
  { basePath, json }: CoverageFlags,
): Promise<void> {
  const description = await loadDescription(host, file, basePath)
  if (description === undefined) return
  const routes = routesOf(config)
  // With --observe, a write without a route is still judged by what enforcing would do.
  const { unmatchedWrites } = config.observe ?? config
  const operations = coverageOf(description.operations, routes, unmatchedWrites)
  const findings = operations.filter(({ finding }) => finding !== undefined).length
  const lines =
    json === true
      ? [sanitizedJson({ operations, findings })]
      : [...operations.flatMap(linesOf).map(sanitize), summaryOf(operations)]
  process.stdout.write(`${lines.join('\n')}\n`)
  for (const doubts of groupBy(doubtsOf(description.operations, routes), (one) => one.question)) {
    const facts = doubts.map(({ fact }) => `\n  ${sanitize(fact)}`)
    host.say(`warning: ${doubts[0].question}${facts.join('')}`)
  }
  if (operations.length > 0 && operations.every(({ route }) => route === undefined)) {
    host.say(
      'no route covers any of these writes. If the API is served under another path, use --base-path.',
    )
  }
  if (findings > 0) host.fail('failed', findings === 1 ? '1 finding' : `${findings} findings`)
}

function linesOf({
  method,
  path,
  result,
  route,
  scope,
  declare,
  detail,
  finding,
}: Coverage): string[] {
  const parts = [
    result,
    scope && `scope ${scope}`,
    declare && `declares ${declare.length > 5 ? `${declare.length} patterns` : declare.join(' ')}`,
    route && `by route ${route}`,
  ]
  const line = `${method} ${path}: ${parts.filter(Boolean).join(', ')}${detail === undefined ? '' : `. ${detail}`}`
  return finding === undefined ? [line] : [line, `  FINDING: ${finding}`]
}

function summaryOf(operations: readonly Coverage[]): string {
  const counts = ['fenced', 'observed', 'unfenced', 'refused'].map(
    (name) => `${operations.filter(({ result }) => result === name).length} ${name}`,
  )
  return `Writes: ${counts.join(', ')}.`
}
