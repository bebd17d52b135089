/** A worker. It takes scopes, reads and writes in many ways, stalls, gives up, and returns with old tokens. */
import { formatToken, type Token } from '../../../src/model/token.ts'
import { CLOSE_FRAME, PLAN, TEXT_FRAME } from './api.ts'
import type { Ownership } from './checker.ts'
import type { Connection } from './client.ts'
import { acquire, nextExternal, release, renew, TRY, type Terms } from './ownership.ts'
import { namedRead, plainRead, type NamedRead } from './reads.ts'
import { put, sendWrite, subscribe, withHeaders, type WriteRequest } from './requests.ts'
import { SCOPES, type Scope } from './settings.ts'
import type { Simulation } from './simulation.ts'
import { upload } from './uploads.ts'

type Held = readonly [Ownership, ...Ownership[]]

/** The proxy stores every renewal of such a lease. */
const LONG_TTL_MS = 70_000
const LONGEST_RENEWAL_MS = 8_000

const WAITS = [
  { wait: '0s' },
  TRY,
  { wait: '0s', prefer: 'wait=2' },
  { wait: '3s' },
  { wait: '3s' },
  { wait: '3s', prefer: 'wait=0' },
] as const

export async function work(simulation: Simulation): Promise<void> {
  const { random } = simulation
  await simulation.sleepUpTo(300)
  while (!simulation.isCalm) {
    const scopes = simulation.uses('several', 0.4) ? SCOPES : [random.pick(SCOPES)]
    const held: Ownership[] = []
    for (const scope of scopes) held.push(...(await own(simulation, scope)))
    const [first, ...others] = held
    if (first !== undefined) await doJob(simulation, [first, ...others])
    for (const one of held) {
      const isForgotten = !simulation.isCalm && one.leastTtlMs < LONG_TTL_MS && random.chance(0.3)
      if (!isForgotten) await release(simulation, one)
    }
    await simulation.sleepUpTo(300, 5_000)
  }
}

/** Returns nothing if the worker gives up. */
async function own(simulation: Simulation, scope: Scope): Promise<Ownership[]> {
  if (simulation.has('external')) return simulation.isCalm ? [] : [nextExternal(simulation, scope)]
  const { random, machine } = simulation
  const first = { name: simulation.name('lease'), askedAt: machine.now }
  const ttlMs = random.chance(0.01) ? LONG_TTL_MS : random.pick([undefined, 1_000, 4_000, 12_000])
  simulation.longestTtlMs = Math.max(simulation.longestTtlMs, ttlMs ?? 0, LONGEST_RENEWAL_MS)
  const terms = {
    first,
    ttl: ttlMs === undefined ? undefined : `${ttlMs}ms`,
    ...random.pick<Terms>(WAITS),
    retrySecret: simulation.uses('retrySecret', 0.7) ? first.name.padStart(22, '-') : undefined,
  }
  for (let attempt = 0; attempt < 4 && !simulation.isCalm; attempt++) {
    const patienceMs = random.pick([undefined, undefined, 12, 500])
    const lease = await acquire(simulation, scope, { ...terms, patienceMs })
    if ('token' in lease) return [lease]
    await machine.sleep(200)
  }
  return []
}

async function doJob(simulation: Simulation, held: Held): Promise<void> {
  const { random } = simulation
  for (let left = random.pick([1, 4, 10]); left > 0 && !simulation.isCalm; left--) {
    const reading = read(simulation, held)
    if (random.chance(0.3)) await reading
    const done = write(simulation, held)
    if (random.chance(0.5)) await done
    await simulation.sleepUpTo(50, 300, 2_000)
    for (const one of held) {
      if (one.lease === undefined || random.chance(0.6)) continue
      await renew(
        simulation,
        one,
        random.chance(0.2) ? `${random.pick([2_000, LONGEST_RENEWAL_MS])}ms` : undefined,
      )
    }
  }
}

/** Sends a read that names its scopes, a claim, or nothing. */
async function read(simulation: Simulation, held: Held): Promise<void> {
  const { random } = simulation
  const feature = simulation.pick(['none', 'none'], ['namedReads', 'claims'])
  if (feature === 'none') return
  const kind = feature === 'claims' ? 'claim' : random.pick(['read', 'read', 'feed'] as const)
  const delayMs = random.fraction() * random.pick([10, 3_000])
  const request: NamedRead = { kind, delayMs, ...drawTokens(simulation, held) }
  const patienceMs = random.pick([undefined, undefined, 20 + random.fraction() * 600])
  if (kind !== 'feed') await namedRead(simulation, request, { patienceMs })
  else void namedRead(simulation, request, { patienceMs: random.fraction() * 8_000 })
}

function drawTokens(simulation: Simulation, held: Held): Pick<NamedRead, 'owned' | 'isForged'> {
  if (simulation.uses('forged', 0.15))
    return { owned: forged(simulation, held[0]).owned, isForged: true }
  if (simulation.uses('observe', 0.15)) return { owned: [] }
  return { owned: simulation.random.pick([held, held, [simulation.random.pick(held)]]) }
}

const KINDS = ['upload', 'websocket', 'once', 'move', 'observe', 'tokenless'] as const

async function write(simulation: Simulation, held: Held): Promise<unknown> {
  const { random, cluster } = simulation
  const [own] = held
  const patienceMs = random.pick([undefined, undefined, 20 + random.fraction() * 600])
  const go = (request: WriteRequest) => sendWrite(simulation, request, { patienceMs })
  if (held.length > 1 && random.chance(0.5)) {
    const bulk = { line: 'POST /bulk', routes: ['bulk'], owned: held } as const
    return go(random.chance(0.5) ? bulk : toCurrent(simulation, held))
  }
  if (simulation.uses('enforce', 0.15)) return go(drawAdopted(simulation, own))
  const kind = simulation.pick(['put'], [...KINDS, 'forged', 'reads', 'subscribers', 'endless'])
  switch (kind) {
    case 'put':
      return go(put(own))
    case 'upload':
      return go(upload(simulation, own))
    case 'websocket':
      return sendWrite(simulation, websocket(simulation, own))
    case 'once':
      return deliverResult(simulation, own)
    case 'move':
      return go(move(simulation, held))
    case 'observe':
      return go({ line: `PUT ${draftOf(own)}`, routes: ['drafts'], owned: [own], kind: 'unfenced' })
    case 'tokenless':
      return random.chance(0.5)
        ? go({ line: 'POST /bulk', routes: ['bulk'], owned: [], kind: 'unfenced' })
        : go({ ...put(own), owned: [], kind: 'invalid' })
    case 'forged':
      return go(forged(simulation, own))
    case 'reads':
      return plainRead(simulation, own, random.fraction() * random.pick([10, 3_000]), {
        patienceMs,
      })
    case 'subscribers':
      void subscribe(simulation, random.pick(cluster.slots), random.fraction() * 8_000)
      return undefined
    case 'endless':
      void sendWrite(simulation, endless(simulation, own), { patienceMs: Infinity })
      return undefined
  }
}

export const draftOf = ({ scope }: Ownership) => `${scope.replace('jobs', 'drafts')}/x`

/** Sends the write to the route that begins to enforce. */
export function toAdopted(request: WriteRequest, { scope }: Ownership): WriteRequest {
  const line = `PUT ${scope.replace('jobs', 'adopted')}`
  return { ...request, line, routes: ['adopted'], kind: 'undecided' }
}

function drawAdopted(simulation: Simulation, own: Ownership): WriteRequest {
  const request = simulation.uses('upload', 0.2) ? upload(simulation, own) : put(own)
  return toAdopted({ ...request, owned: simulation.random.pick([[own], [own], []]) }, own)
}

/** A write with a token that was not issued as it is sent. */
export function forged({ random, checker }: Simulation, own: Ownership): WriteRequest {
  const seal = random.pick([own.text.slice(own.text.indexOf('~')), ''])
  const elsewhere = checker.leases.filter(({ scope }) => scope !== own.scope)
  const twin = elsewhere.find(({ token }) => token === own.token)
  const neighbour = elsewhere.at(-1)
  // The right number, with the seal that it has in the other scope.
  if (twin !== undefined && random.chance(0.5))
    return { ...put({ ...own, text: twin.text }), kind: 'invalid' }
  // A valid token, and the number of the other scope's holder.
  if (neighbour !== undefined && random.chance(0.5)) {
    const second = { ...neighbour, text: `${formatToken(neighbour.token)}${seal}` }
    return { line: 'POST /bulk', routes: ['bulk'], owned: [own, second], kind: 'invalid' }
  }
  // The number of the next holder.
  const text = `${formatToken((own.token + 1n) as Token)}${seal}`
  return { ...put({ ...own, text }), kind: 'invalid' }
}

/** A write to the resource whose scope a reload can rename. */
export function toCurrent(simulation: Simulation, owned: Held): WriteRequest {
  if (!simulation.uses('move', 0.5)) return { line: 'PUT /current', routes: ['current'], owned }
  const headers = { Destination: '/current' }
  return { line: `MOVE ${draftOf(owned[0])}`, headers, routes: ['drafts', 'current'], owned }
}

/** The payload is masked with zeros. */
const frame = (first: number, text = '') =>
  `${String.fromCharCode(first, 0x80 | text.length)}\0\0\0\0${text}`

export function websocket(simulation: Simulation, own: Ownership): WriteRequest {
  const { random } = simulation
  const script = async (connection: Connection) => {
    for (let left = random.between(1, 5); left > 0; left--) {
      await simulation.sleepUpTo(600, 600, 600, 4_000)
      if (connection.status() === 101 && random.chance(0.8)) connection.send(frame(TEXT_FRAME, 'm'))
    }
    await simulation.sleepUpTo(10, 500)
    if (connection.status() === 101 && random.chance(0.5)) connection.send(frame(CLOSE_FRAME))
    else connection.close()
  }
  const headers = { Connection: 'Upgrade', Upgrade: 'websocket' }
  return { line: `GET ${own.scope}/live`, routes: ['jobs'], owned: [own], headers, script }
}

/** A WebSocket or a response that neither the worker nor the API ends. */
export function endless(simulation: Simulation, own: Ownership): WriteRequest {
  if (!simulation.uses('websocket', 0.6)) return withHeaders(put(own), { [PLAN]: 'endless' })
  const script = async (connection: Connection) => {
    while (connection.isOpen()) {
      await simulation.sleepUpTo(100, 4_000)
      if (connection.status() === 101) connection.send(frame(TEXT_FRAME, 'm'))
    }
  }
  return { ...withHeaders(websocket(simulation, own), { [PLAN]: 'endless' }), script }
}

/** A write that its route takes once for each token. */
export function result(own: Ownership): WriteRequest {
  return { line: `PUT ${own.scope}/result`, routes: ['result'], owned: [own] }
}

/** Sends a result until it is accepted. A retry may overlap with the attempt that it replaces. */
async function deliverResult(simulation: Simulation, own: Ownership): Promise<void> {
  const { random, machine, cluster } = simulation
  const request = result(own)
  let slot = random.pick(cluster.slots)
  for (let attempt = 0; attempt < 4 && !simulation.isCalm; attempt++) {
    const patienceMs = random.pick([undefined, 30 + random.fraction() * 600])
    const done = sendWrite(simulation, request, { slot, patienceMs })
    if (patienceMs !== undefined) await machine.sleep(patienceMs - random.between(-5, 15))
    else if ((await done).result === 'accepted' && random.chance(0.5)) return
    if (random.chance(0.5)) slot = random.pick(cluster.slots)
  }
}

/** A MOVE from a draft, whose route may be lenient, to a job, whose routes are not. */
function move(simulation: Simulation, held: Held): WriteRequest {
  const { random } = simulation
  const [own, other] = held
  const isResult = other === undefined && simulation.uses('once', 0.5)
  const Destination = `${(other ?? own).scope}/${isResult ? 'result' : 'x'}`
  const isOverride = random.chance(0.2) && other === undefined
  const request: WriteRequest = {
    line: `${isOverride ? 'POST' : 'MOVE'} ${draftOf(own)}`,
    headers: { Destination, 'X-HTTP-Method-Override': isOverride ? 'MOVE' : undefined },
    routes: ['drafts', isResult ? 'result' : 'jobs'],
    owned: held,
  }
  if (simulation.uses('tokenless', 0.1)) return { ...request, owned: [], kind: 'invalid' }
  // The route of the drafts takes only plain numbers.
  const misspelt = request.line.replace('drafts/', 'drafts/0')
  return random.chance(0.1) ? { ...request, line: misspelt, kind: 'invalid' } : request
}
