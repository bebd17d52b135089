/** How old owners are locked out after a loss of marks, with any store. */
import type { Case, Explanation, Step } from '../base/explanation.ts'
import { generationSteps, RESUME } from '../model/no-store-advice.ts'
import { STOP_PROXIES, STOP_REPLICAS } from '../model/stop-advice.ts'
import { highest, joinToken, splitToken, type Token } from '../model/token.ts'
import { sessionAddress } from '../core/store/metadata.ts'
import { StoreError } from '../core/store/store.ts'

/**
 * What an operator says about a copy of a store: the generation that locks old owners out, or that no
 * mark has risen since the copy was made.
 */
export type Recovery = bigint | 'current'

/** What is known of the tokens so far. */
export interface KnownTokens {
  /** The store's highest mark, or its issue floor if that is higher. */
  readonly highestMark: Token | undefined
  /** The generation of an earlier resume. */
  readonly generation?: bigint | undefined
  /** The highest mark or floor in a position file. It outlasts a loss of the store. */
  readonly seen?: Token | undefined
}

export function generationOf(token: Token | undefined): bigint {
  return token === undefined ? 0n : splitToken(token).generation
}

/** Whether `generation` is above all stored tokens. A resume raises marks to its first token. */
function locksOut(generation: bigint, highestMark: Token | undefined): boolean {
  return highestMark === undefined || highestMark <= joinToken(generation, 0n)
}

/** Whether an earlier resume has set `generation` or a higher one, and no mark has risen since. */
export function isJustResumed(generation: bigint, known: KnownTokens): boolean {
  const { highestMark, generation: earlier = 0n, seen } = known
  return earlier >= generation && locksOut(earlier, highest(highestMark, seen))
}

/** For a store in service that `isJustResumed`. It knows of no old owner, so it stays in service. */
export function alreadyResumed({ generation = 0n }: KnownTokens): StoreError {
  return new StoreError({
    fact: `NOT LOCKED OUT: an earlier resume has set generation ${generation}. Nothing was changed`,
    notes: ['Tokens of that generation still pass, and nothing lowers it.'],
    cases: [
      {
        condition: 'Only if no mark was lost since that resume',
        steps: [{ text: 'Start the proxies. The store needs no further resume.' }],
      },
      { condition: 'Otherwise', steps: [STOP_PROXIES, repeatAbove(generation)] },
    ],
  })
}

/**
 * Throws if `generation` was already in use. Call it before a store that refuses all writes becomes
 * usable, because a waiting proxy would admit the old owners at once.
 */
export function refuseUsedGeneration(generation: bigint, known: KnownTokens): void {
  const { highestMark, generation: earlier = 0n, seen } = known
  const begun = highest(joinToken(earlier, 0n), seen)
  if (generationOf(begun) < generation && locksOut(generation, highestMark)) return
  const used = generationOf(highest(begun, highestMark))
  throw new StoreError({
    fact: `NOT LOCKED OUT: there have been tokens up to generation ${used}`,
    notes: [`Generation ${generation} was not set, because their owners could still write.`],
    steps: [repeatAbove(used)],
  })
}

function repeatAbove(used: bigint): Step {
  return {
    text: `Repeat this command with a generation above ${used}, and above that of every lost token.`,
  }
}

export const INSTEAD_OF_CURRENT: readonly Step[] = [
  ...generationSteps(),
  { text: 'Repeat this command with --generation N in place of --current.' },
]

/** The choice of a `Recovery`. `isCurrent` is the condition for `--current`. */
export function recoveryCases(isCurrent: string): Case[] {
  return [
    { condition: isCurrent, steps: [{ text: 'Repeat this command with --current.' }] },
    {
      condition: 'Otherwise',
      steps: [...generationSteps(), { text: 'Repeat this command with --generation N.' }],
    },
  ]
}

/** Begins the address of the run that records a command in a suspended store (sqlite/suspend.ts). */
export const UNFINISHED_TAG = 'unfinished: '

/**
 * Refuses `--current` for an SQLite store that a command with a generation has suspended. The
 * operator has said that this store lacks marks.
 */
export function refuseIfOutdated(earlierRuns: readonly { readonly about: string | null }[]): void {
  const addresses = earlierRuns.map(({ about }) => sessionAddress(about ?? '') ?? '')
  const command = addresses.find((address) => address.startsWith(UNFINISHED_TAG))
  const generation = command?.match(/ (\d+)$/)?.[1]
  if (generation === undefined) return
  throw new StoreError({
    fact: `a restore or resume with generation ${generation} has not finished, so --current is refused. Nothing was changed`,
    notes: ['That command was to lock old owners out. With --current, they could write again.'],
    steps: INSTEAD_OF_CURRENT,
  })
}

/** An earlier step must keep the proxies stopped. */
export function lockOutSteps(who: 'the proxy' | 'the replicas'): Step[] {
  return [
    ...generationSteps(),
    // A relative path or an environment variable may specify the store.
    { text: "In the proxy's directory and environment, lock old owners out:", command: RESUME },
    startAfterLockOut(who),
  ]
}

export function startAfterLockOut(who: 'the proxy' | 'the replicas'): Step {
  return { text: `If that has succeeded, and asks for no higher generation, start ${who}.` }
}

export const LOCK_OUT_WITH_BACKUP: Step = {
  text: "If you have a backup FILE, restore it and lock old owners out, in the proxy's directory and environment:",
  command: { name: 'restore', rest: 'FILE --generation N' },
}

export const LOCK_OUT_WITHOUT_BACKUP: Step = {
  text: "If you have no backup, lock old owners out, in the proxy's directory and environment:",
  command: RESUME,
}

export const LOCK_OUT_AT_REPLICAS: readonly Step[] = [
  STOP_REPLICAS,
  ...lockOutSteps('the replicas'),
]

export function advisesLockOut({ steps = [], cases = [] }: Explanation): boolean {
  const all = [...steps, ...cases.flatMap((each) => each.steps)]
  return all.some(({ command }) => typeof command === 'object' && command.name === RESUME.name)
}
