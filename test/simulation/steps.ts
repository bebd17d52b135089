import fc from 'fast-check'
import type { Token } from '../../src/model/token.ts'
import { World, type Fate, type Parts } from '../support/simulation/world.ts'

/** What can happen in the world. `at` is the index of a replica; 0 if it is left out. */
export type Step = { readonly at?: number } & (
  | {
      readonly do: 'arrive'
      readonly scope: string
      readonly token: bigint
      readonly once?: boolean
    }
  | { readonly do: 'grant'; readonly scope: string }
  | { readonly do: 'commit'; readonly fate: Fate }
  | { readonly do: 'end'; readonly index: number; readonly unknown: boolean }
  | { readonly do: 'leave'; readonly index: number }
  | { readonly do: 'advance'; readonly ms: number }
  /** Time passes while every commit is acknowledged. */
  | { readonly do: 'pass'; readonly ms: number }
  | { readonly do: 'pause' }
  | { readonly do: 'resume'; readonly backwards: boolean }
  /** `arrives`: the commit that was on its way takes effect. */
  | { readonly do: 'crash'; readonly arrives: boolean }
)

async function take(world: World, step: Step): Promise<void> {
  const { at } = step
  switch (step.do) {
    case 'arrive':
      world.arrive(step.scope, step.token as Token, step.once, at)
      return
    case 'grant':
      world.grant(step.scope, at)
      return
    case 'commit':
      return world.node(at ?? 0).link.decide(step.fate)
    case 'end':
      world.end(step.index, step.unknown ? 'unknown' : 'known', at)
      return
    case 'leave':
      world.leave(step.index, at)
      return
    case 'advance':
      world.clock.advance(step.ms)
      return
    case 'pass':
      return world.pass(step.ms)
    case 'pause':
      world.pause(at)
      return
    case 'resume':
      world.resume(at, step.backwards)
      return
    case 'crash':
      return world.crash(step.arrives, at)
    default:
      step satisfies never
  }
}

export async function play(world: World, steps: readonly Step[]): Promise<void> {
  await world.calm()
  for (const step of steps) {
    await take(world, step)
    await world.calm()
  }
}

/*
 * Run every search before the first `test` of a file: from then on Node's test runner follows every
 * promise, and a search takes five times as long.
 */

/** Whether the step changes anything here. If not, a shorter history is the same. */
function matters(world: World, step: Step): boolean {
  const { link, sending, waiting, granting } = world.node(step.at ?? 0)
  switch (step.do) {
    case 'grant':
      return !granting.has(step.scope)
    case 'commit':
      return link.pending > 0
    case 'end':
      return sending.length > 0
    case 'leave':
      return sending.length + waiting.size > 0
    case 'crash':
      return !step.arrives || link.pending > 0
    default:
      return true
  }
}

/**
 * Tries every way in which a history can go on by `depth` of the `steps`. Returns the first that violates
 * the guarantee, if any.
 */
export async function searchAll(
  steps: readonly Step[],
  scope: string,
  parts: Parts,
  depth: number,
  before: readonly Step[],
): Promise<string | undefined> {
  for (const step of steps) {
    const world = new World(parts)
    const history = [...before, step]
    try {
      await play(world, before)
      if (!matters(world, step)) continue
      await play(world, [step])
      if (depth === 1) await world.checkProgress([scope])
    } catch (violation) {
      return `${fc.stringify(history)}: ${String(violation)}`
    }
    const found = depth === 1 ? undefined : await searchAll(steps, scope, parts, depth - 1, history)
    if (found !== undefined) return found
  }
  return undefined
}
