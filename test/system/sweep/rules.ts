/** The rules that can be checked from the record of a run. Each returns its violations. */
import type { Program } from '../../support/program.ts'
import type { Grant } from './workers.ts'

export function olderAfterNewer(tokens: readonly number[]): string[] {
  const isOrdered = tokens.every((token, i) => token >= (tokens[i - 1] ?? 0))
  const changes = tokens.filter((token, i) => token !== tokens[i - 1])
  return isOrdered ? [] : [`the API got an older token after a newer one: ${changes.join(', ')}`]
}

/** A response may be late, so the numbers give the order of the grants. */
export function twoHolders(grants: readonly Grant[]): string[] {
  const overlaps = (first: Grant, next: Grant) =>
    first.number === next.number ||
    (first.number < next.number && next.receivedAt < first.heldUntil)
  const shared = grants.filter((first) =>
    grants.some((next) => next !== first && next.scope === first.scope && overlaps(first, next)),
  )
  return shared.map(({ scope, number }) => `lease ${number} of ${scope} had a second holder`)
}

const STACK_TRACE = /(^|\\n)\s+at .*:\d+:\d+|node:internal/m

export async function unexplained(program: Program, mayBeUnexpected: boolean): Promise<string[]> {
  const { code, signal } = await program.ended
  const { stderr, lines } = program
  const problems = {
    'it printed a stack trace': STACK_TRACE.test([stderr, ...lines].join('\n')),
    'it failed without a message':
      code !== null && code !== 0 && !/^fencing-proxy: \S/m.test(stderr),
    'it took the failure for an unexpected error':
      !mayBeUnexpected && stderr.includes('unexpected error'),
    [`it crashed with ${signal}`]: signal !== null && signal !== 'SIGKILL',
  }
  return Object.keys(problems).filter((problem) => problems[problem])
}
