/** Runs each failure of failures.ts, and prints the waits as JSON. */
// First, so that the program's modules get the simulated timers and sockets.
import '../machine.ts'
import 'undici'
import '../../../../src/core/lease/routes.ts'
import { Deployment, SHORTER, type Setup } from '../deployment.ts'
import { FAILURES, type Case } from './failures.ts'

export interface Measured {
  readonly isShared: boolean
  readonly range: readonly [number, number] | undefined
  /** For each seed. */
  readonly seconds: readonly number[]
}

export interface Waits {
  readonly cases: readonly Measured[]
  /** The first of the longest cases again, with each smaller setting. */
  readonly shortened: Readonly<Record<string, number>>
}

/** With a shared store, the wait depends on when each replica commits. */
const SHARED_SEEDS = [1, 2, 3, 4]

async function measure(seed: number, setup: Setup, fail: Case): Promise<number> {
  const deployment = new Deployment(seed, setup)
  const { machine } = deployment
  let result: number | Error | undefined
  const play = async () => {
    await deployment.start()
    await fail(deployment, setup)
    const failedAt = machine.now
    await deployment.takeOver()
    result = (machine.now - failedAt) / 1000
  }
  await machine.run(
    () => void play(),
    () => result !== undefined || machine.now > 1_000_000,
    (error) => (result = error as Error),
  )
  if (typeof result === 'number') return result
  throw result ?? new Error('the new owner never got through')
}

/** The argument has the settings to try, by failure. */
const settings = JSON.parse(process.argv[2] ?? '{}') as Record<string, (keyof typeof SHORTER)[]>
const waits: Record<string, Waits> = {}
for (const [failure, all] of Object.entries(FAILURES)) {
  const cases: Measured[] = []
  const shortened: Record<string, number> = {}
  try {
    for (const [setup, fail, range] of all) {
      const isShared = setup.isShared === true
      const seconds = []
      for (const seed of isShared ? SHARED_SEEDS : [1])
        seconds.push(await measure(seed, setup, fail))
      cases.push({ isShared, range, seconds })
    }
    const longest = cases.map(({ seconds }) => Math.max(...seconds))
    const [setup, fail] = all[longest.indexOf(Math.max(...longest))] ?? []
    for (const name of settings[failure] ?? [])
      if (fail) shortened[name] = await measure(1, { ...setup, ...SHORTER[name] }, fail)
  } catch (cause) {
    throw new Error(`${failure}, case ${cases.length}`, { cause })
  }
  waits[failure] = { cases, shortened }
}
process.stdout.write(JSON.stringify(waits))
