/**
 * A history of `prune --below`. Workers run ever new jobs with tokens from one counter, while an operator prunes and
 * replicas fail. Former owners come back with the tokens of pruned jobs. The checker's ordinary rules judge the result.
 */
import { formatToken, joinToken, type Token } from '../../../src/model/token.ts'
import type { Ownership } from './checker.ts'
import { call } from './client.ts'
import { end, inflictFaults } from './faults.ts'
import { json } from './ownership.ts'
import { put, sendWrite } from './requests.ts'
import { dataFolderOf, type Scope } from './settings.ts'
import type { Simulation } from './simulation.ts'
import { FAULT } from './trace.ts'
import { result } from './worker.ts'

const WORKERS = 3
const ROUNDS = 3
const FAULTS_MS = 6_000

/** The lock service, and what it has granted. */
class Locks {
  readonly held = new Set<Ownership>()
  /** In the order in which they were given up. */
  readonly former: Ownership[] = []
  readonly #simulation: Simulation
  #last = 0n

  constructor(simulation: Simulation) {
    this.#simulation = simulation
  }

  /** The lowest token of a present or future owner. */
  get lowest(): Token {
    const [oldest] = this.held
    return oldest?.token ?? joinToken(0n, this.#last + 1n)
  }

  /** Locks a new job, or takes over one that is running or has finished. */
  lock(): Ownership {
    const { random, checker, machine } = this.#simulation
    const token = joinToken(0n, ++this.#last)
    const job = this.#last - BigInt(random.pick([0, 0, 0, 1, random.between(0, 20)]))
    const scope = `/jobs/${100n + job}` as Scope
    const text = formatToken(token)
    const times = { askedAt: machine.now, leastTtlMs: 0, unconfirmedTtlMs: 0, validUntil: 0 }
    const own = { name: text, scope, token, text, ...times }
    checker.issued(scope, token)
    this.held.add(own)
    return own
  }

  unlock(own: Ownership): void {
    this.held.delete(own)
    this.former.push(own)
    this.allowRefusal(own)
  }

  /** Until this is called, the checker fails if the owner is refused while it has no successor. */
  allowRefusal({ scope, token }: Ownership): void {
    this.#simulation.checker.issued(scope, (token + 1n) as Token)
  }
}

/** The replicas must be running, with real histories. */
export async function playPruning(simulation: Simulation): Promise<void> {
  const { machine, random, cluster, checker } = simulation
  const locks = new Locks(simulation)
  const actors = Array.from({ length: WORKERS }, () => work(simulation, locks))
  actors.push(operate(simulation, locks))
  for (let round = 0; round < ROUNDS; round++) {
    // An override would send a token of another counter.
    await inflictFaults(simulation, machine.now + FAULTS_MS, ['override'])
    // Otherwise presences would keep the marks for minutes.
    for (const slot of cluster.slots) {
      await end(simulation, slot, random.pick(['stop', 'stop', 'kill']))
      await cluster.start(slot)
    }
  }
  await machine.sleep(FAULTS_MS)
  simulation.isCalm = true
  await Promise.all(actors)
  checker.checkRepetitions()
}

async function work(simulation: Simulation, locks: Locks): Promise<void> {
  while (!simulation.isCalm) {
    const own = locks.lock()
    for (const request of [put(own), result(own)]) {
      // Some owners write long after they have locked.
      await simulation.sleepUpTo(50, 500, 500, 6_000)
      await sendWrite(simulation, request)
    }
    locks.unlock(own)
  }
}

async function operate(simulation: Simulation, locks: Locks): Promise<void> {
  const { random } = simulation
  while (!simulation.isCalm) {
    await simulation.sleepUpTo(3_000)
    const isWrong = random.chance(0.2)
    // A token that is too high may lock present owners out, but must break no other rule.
    if (isWrong) for (const own of locks.held) locks.allowRefusal(own)
    const floor = await prune(simulation, isWrong ? '1000000' : formatToken(locks.lowest))
    const returning = locks.former.filter(({ text }) => text === floor || random.chance(0.05))
    for (const own of returning) void sendWrite(simulation, random.pick([put, result, result])(own))
  }
}

/** Returns the last floor that was reported. The operator may interrupt the prune. */
async function prune(simulation: Simulation, below: string): Promise<string | undefined> {
  const { machine, random, cluster, trace } = simulation
  const { index } = random.pick(cluster.slots)
  const unusedForMs = random.pick([1_000, 4_000])
  const request = json('POST /prune', { prefix: '/jobs/', unusedForMs, below, by: 'operator' })
  trace.note(FAULT, `an operator sends ${request.line} ${request.body} to replica ${index}`)
  const to = `${dataFolderOf(index)}/admin.sock`
  const patienceMs = random.pick([60_000, 60_000, 200 * random.fraction()])
  const { body } = await call(machine, { ...request, to, patienceMs })
  const totals = [...body.matchAll(/"pruned":(\d+).*"issueFloor":"(\d+)"/g)].at(-1)
  const [, pruned = '0', floor] = totals ?? []
  trace.note(FAULT, `the operator has pruned ${pruned}, and the floor is ${floor ?? 'unknown'}`)
  return floor
}
