/** Writes whose bodies arrive in parts, and what the API may get of them. */
import type { IncomingMessage } from 'node:http'
import type { Ownership, Write } from './checker.ts'
import type { Connection } from './client.ts'
import { LARGE_PACKET_BYTES } from './machine.ts'
import { put, withHeaders, type WriteRequest } from './requests.ts'
import { bufferBytesOf, type Limits } from './settings.ts'
import type { Simulation } from './simulation.ts'

/** The header in which an upload says when its client sends the last part. */
export const ENDS_AT = 'x-ends-at'

/** The header with the time from which a takeover may cut a whole body off. */
export const LIMITED_FROM = 'x-limited-from'

/** A body of this many large parts is too long to be buffered where `buffer` is 0. */
export const LARGE_PARTS = 6

/** The size of a chunked upload. */
export const CHUNKED_BYTES = 2

/** With each of these headers, a request says that it must stream. */
const MUST_STREAM: [[string, string], ...[string, string][]] = [
  ['upload-offset', '0'],
  ['incremental', '?1'],
  ['content-type', 'application/grpc+proto'],
]

/** An unclean stop aborts its writes before the simulation learns that it was unclean. */
const END_OF_STOP_MS = 3_000

export function upload(simulation: Simulation, own: Ownership): WriteRequest {
  const { random } = simulation
  const pauseMs = () => random.fraction() * random.pick([20, 2_000])
  // Until its first part, an admitted upload has no upstream connection.
  const startMs = random.chance(0.3) ? pauseMs() : 0
  const request = random.chance(0.3)
    ? largeUpload(simulation, own, [startMs, ...times(LARGE_PARTS - 1, pauseMs() / 2)])
    : chunkedUpload(simulation, own, [startMs, pauseMs(), pauseMs()])
  return simulation.uses('mustStream', 0.6) ? streamed(simulation, request) : request
}

export const times = (count: number, ms: number) => Array<number>(count).fill(ms)

/** `pausesMs` has the pause before each of the two chunks, and before the end. */
export function chunkedUpload(
  simulation: Simulation,
  own: Ownership,
  pausesMs: readonly [number, number, number],
): WriteRequest {
  const request = inParts(simulation, own, pausesMs, (i) => (i < 2 ? '1\r\na\r\n' : '0\r\n\r\n'))
  return { ...withHeaders(request, { 'Transfer-Encoding': 'chunked' }), bytes: CHUNKED_BYTES }
}

/** A body of known length, with one large part after each pause. */
export function largeUpload(
  simulation: Simulation,
  own: Ownership,
  pausesMs: readonly number[],
): WriteRequest {
  const request = inParts(simulation, own, pausesMs, () => 'a'.repeat(LARGE_PACKET_BYTES))
  const bytes = pausesMs.length * LARGE_PACKET_BYTES
  return { ...withHeaders(request, { 'Content-Length': bytes }), bytes }
}

function inParts(
  { machine }: Simulation,
  own: Ownership,
  pausesMs: readonly number[],
  partOf: (index: number) => string,
): WriteRequest {
  const script = async (connection: Connection) => {
    for (const [i, ms] of pausesMs.entries()) {
      if (ms > 0) await machine.sleep(ms)
      connection.send(partOf(i))
    }
  }
  const endsAt = pausesMs.reduce((at, ms) => at + ms, machine.now)
  return { ...put(own), body: '', headers: { [ENDS_AT]: endsAt }, script }
}

export function streamed({ random }: Simulation, request: WriteRequest): WriteRequest {
  const [name, value] = random.pick(MUST_STREAM)
  return { ...withHeaders(request, { [name]: value }), mustStream: true }
}

/** Call it when the head of an upload has reached the API. `hasEndedIt` says whether the API has ended the exchange. */
export function checkUpload(
  simulation: Simulation,
  req: IncomingMessage,
  limits: Limits,
  hasEndedIt: () => boolean,
): void {
  const { machine, trace, checker } = simulation
  const name = String(req.headers['x-request-id'])
  const { bytes = 0, mustStream = false, kind, routes } = checker.writes.get(name) as Write
  const bufferBytes = bufferBytesOf(limits, routes[0])
  if (mustStream || kind !== 'fenced' || bufferBytes === 0) return
  simulation.uses('buffer')
  const beganAt = machine.now
  const hasEnded = beganAt > Number(req.headers[ENDS_AT])
  trace.check(14, hasEnded, `${name} was sent before its client had finished`, name)
  trace.check(14, bytes <= bufferBytes, `${name} is larger than buffer`, name)
  req.once('close', () => {
    const isLimited = machine.now >= Number(req.headers[LIMITED_FROM] ?? Infinity)
    const mustBeWhole = !hasEndedIt() && !isLimited
    if (!req.complete) trace.note(name, 'the API has only a fragment')
    machine.after(END_OF_STOP_MS, () => {
      const holds =
        req.complete || !mustBeWhole || checker.disruptions.overlap(beganAt, machine.now)
      trace.check(22, holds, `the API got only a fragment of ${name}`, name)
    })
  })
}
