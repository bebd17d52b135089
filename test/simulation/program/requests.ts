/** Sends requests to the replicas, and reports them to the trace and the checker. */
import { describe, type Ownership, type Write } from './checker.ts'
import { call, type Call, type Response } from './client.ts'
import type { Slot } from './cluster.ts'
import { bufferBytesOf, portOf } from './settings.ts'
import type { Simulation } from './simulation.ts'

/** Longer than all timeouts of a request together. */
const NO_END_MS = 120_000

/** Paths that only the route `/**` covers. */
const ANY_PATHS = ['/', '/silences', '/silence/7/', '/a%2Fb;c'] as const

export interface Sending {
  /** Default: any replica that the workers can reach. */
  readonly slot?: Slot
  /** Without it, the client waits for the end. */
  readonly patienceMs?: number | undefined
}

type Request = Omit<Call, 'to' | 'patienceMs'>

/** `what` describes the request in the trace. */
export async function send(
  simulation: Simulation,
  name: string,
  what: string,
  request: Request,
  { slot = simulation.pickSlot(), patienceMs }: Sending = {},
): Promise<Response> {
  const { machine, trace } = simulation
  trace.note(name, `${what} at replica ${slot.index}`)
  const to = portOf(slot.index)
  // A request on a kept-alive connection may meet its close, which the checks of progress could not excuse.
  const pool = !simulation.isCalm && simulation.uses('keptAlive', 0.8) ? simulation.pool : undefined
  const response = await call(machine, {
    pool,
    ...request,
    to,
    patienceMs: patienceMs ?? NO_END_MS,
  })
  const { status, result, gaveUp } = response
  const ending = gaveUp ? 'gives up' : 'loses its connection'
  trace.note(name, status === 0 ? ending : `gets ${status} ${result ?? ''}`)
  if (patienceMs === undefined) trace.check(6, !gaveUp, `${name} never ended`, name)
  return response
}

export interface WriteRequest extends Request, Pick<Write, 'routes' | 'bytes' | 'mustStream'> {
  readonly owned: readonly Ownership[]
  /** Default: `fenced`. */
  readonly kind?: Write['kind']
}

export async function sendWrite(
  simulation: Simulation,
  { routes, owned, kind = 'fenced', bytes, mustStream, ...request }: WriteRequest,
  { slot = simulation.pickSlot(), patienceMs }: Sending = {},
): Promise<Response & { readonly name: string }> {
  const { machine, checker, random, cluster, trace } = simulation
  const name = simulation.name('write')
  const write: Write = {
    name,
    routes,
    owned,
    kind,
    bytes,
    mustStream,
    replica: slot.index,
    sentAt: machine.now,
    arrivals: 0,
  }
  checker.writes.set(name, write)
  // The route that declares every path has the rules of `jobs`, so the checker need not tell them apart.
  const isDeclared = routes.join() === 'jobs' && simulation.uses('declared', 0.5)
  const line = isDeclared
    ? request.line.replace(/ \S+/, ` ${random.pick(ANY_PATHS)}`)
    : request.line
  const listsScopes =
    isDeclared || owned.length > 1 || routes.includes('bulk') || random.chance(0.3)
  const headers = {
    'X-Request-Id': name,
    ...(owned.length > 0 && {
      'Fencing-Token': owned.map(({ text }) => text).join(),
      'Fencing-Token-Scope': listsScopes ? owned.map(({ scope }) => scope).join() : undefined,
    }),
    Authorization: simulation.uses('pinned', 0.3) ? 'NTLM x' : undefined,
    ...request.headers,
  }
  const destination = request.headers?.['Destination']
  const what = `${line}${destination === undefined ? '' : ` to ${destination}`} with ${describe(owned)}`
  const response = await send(
    simulation,
    name,
    what,
    { ...request, line, headers },
    { slot, patienceMs },
  )
  checker.responded(write, response)
  if (response.result === 'oversized') {
    const buffers = cluster.versions.map(({ limits }) => bufferBytesOf(limits, routes[0]))
    const isTooLarge = buffers.some((buffer) => buffer > 0 && buffer < (bytes ?? 0))
    trace.check(14, isTooLarge && mustStream !== true, `${name} was refused as oversized`, name)
  }
  return { ...response, name }
}

/** An ordinary write of an owner. */
export function put(owned: Ownership): WriteRequest {
  return { line: `PUT ${owned.scope}/state`, body: 'x', routes: ['jobs'], owned: [owned] }
}

export function withHeaders(request: WriteRequest, headers: Call['headers']): WriteRequest {
  return { ...request, headers: { ...request.headers, ...headers } }
}

/** Opens an event stream without a token, as a GraphQL subscriber does. It lasts `ms` at most. */
export function subscribe(simulation: Simulation, slot: Slot, ms: number): Promise<Response> {
  const line = `${simulation.random.pick(['GET', 'POST'])} /bulk`
  const request = { line, headers: { Accept: 'text/event-stream' } }
  const name = simulation.name('stream')
  return send(simulation, name, `${line} without a token`, request, { slot, patienceMs: ms })
}
