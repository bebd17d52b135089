import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import http from 'node:http'
import path from 'node:path'
import { setTimeout as wait } from 'node:timers/promises'
import { promisify } from 'node:util'
import { request } from '../../support/harness.ts'

/** The token that owns every scope at the start. */
export const OWNER = 7

/** POSTs to /jobs/{n}/state. */
export interface Load {
  readonly bodyBytes: number
  /** `rising`: each write has a newer token than all before it, in this load and in earlier ones. */
  readonly token: number | 'rising'
  /** To how many scopes the writes go, in turn. */
  readonly scopes: number
}

/** What became of the requests: how many had which status, or none. */
export type Responses = Record<string, number>

export interface Sent {
  readonly responses: Responses
  /** Sorted. Only at a steady pace. */
  readonly latenciesMs: readonly number[]
}

/**
 * Where a load begins to count its writes: at the time in µs since the start of this process. No load sends
 * a million requests per second, so the next one begins higher.
 */
function firstWrite(): number {
  return Math.ceil(performance.now() * 1000)
}

const CONNECTIONS = 50

/** Keeps all connections busy: each sends the next write as soon as the last one has its response. */
export async function sendBusy(
  folder: string,
  port: number,
  load: Load,
  seconds: number,
): Promise<Sent> {
  const file = path.join(folder, 'load.lua')
  writeFileSync(file, scriptFor(load) + COUNT)
  const { stdout } = await promisify(execFile)('wrk', [
    ...['-t', '1', '-c', String(CONNECTIONS), '-d', `${seconds}s`, '--timeout', '30s'],
    ...['-s', file, `http://127.0.0.1:${port}/jobs/0/state`],
  ])
  const responses = JSON.parse(stdout.slice(stdout.lastIndexOf('{'))) as Responses
  return { responses, latenciesMs: [] }
}

/** Makes a Lua script for wrk. If all requests are the same, wrk builds them only once, to save CPU. */
function scriptFor({ bodyBytes, token, scopes }: Load): string {
  const same = `
wrk.method = 'POST'
wrk.body = string.rep('x', ${bodyBytes})
wrk.headers['Content-Type'] = 'application/octet-stream'
wrk.headers['Fencing-Token'] = '${token}'
`
  if (token !== 'rising' && scopes === 1) return same
  return `${same}
local n = ${firstWrite()}
request = function()
  n = n + 1
  ${token === 'rising' ? `wrk.headers['Fencing-Token'] = string.format('%.0f', n)` : ''}
  return wrk.format(nil, '/jobs/' .. n % ${scopes} .. '/state')
end
`
}

/** Counts the responses by status, and prints them as JSON. */
const COUNT = `
local threads = {}
setup = function(thread) table.insert(threads, thread) end
responses = {}
response = function(status)
  local key = tostring(status)
  responses[key] = (responses[key] or 0) + 1
end
done = function(summary)
  local responses, errors = threads[1]:get('responses'), summary.errors
  responses['connection errors'] = errors.connect + errors.read + errors.write
  responses['time-outs'] = errors.timeout
  local counts = {}
  for result, count in pairs(responses) do
    if count > 0 then table.insert(counts, string.format('"%s":%d', result, count)) end
  end
  print('{' .. table.concat(counts, ',') .. '}')
end
`

export const PER_SECOND = 500

/**
 * Sends each write when it is due, whether or not the earlier ones have their responses. Its latency counts from that
 * moment. So a write that has to wait behind a slow one counts as slow, too. A load that waits for responses
 * would leave this out ("coordinated omission").
 */
export async function sendPaced(
  port: number,
  { bodyBytes, token, scopes }: Load,
  seconds: number,
): Promise<Sent> {
  const agent = new http.Agent({ keepAlive: true, maxSockets: CONNECTIONS })
  const body = Buffer.alloc(bodyBytes, 'x')
  const responses: Responses = {}
  const latenciesMs: number[] = []
  const first = firstWrite()
  const send = async (n: number, dueAt: number) => {
    const result = await request(port, {
      method: 'POST',
      path: `/jobs/${n % scopes}/state`,
      token: token === 'rising' ? first + n : token,
      headers: { 'Content-Type': 'application/octet-stream', 'Content-Length': bodyBytes },
      ...{ body, agent },
    }).then(
      ({ status }) => String(status),
      () => 'connection errors',
    )
    latenciesMs.push(performance.now() - dueAt)
    responses[result] = (responses[result] ?? 0) + 1
  }

  const begun = performance.now()
  let underWay: Promise<unknown> = Promise.resolve()
  for (let n = 0; n < PER_SECOND * seconds; n++) {
    const dueAt = begun + (n * 1000) / PER_SECOND
    if (performance.now() < dueAt) {
      await Promise.race([underWay, wait(dueAt - performance.now())])
      // Timers may be a millisecond late, which is longer than most responses take. So block for the rest.
      Atomics.wait(NEVER, 0, 0, Math.max(0, dueAt - performance.now()))
    }
    underWay = Promise.all([underWay, send(n, dueAt)])
  }
  await underWay
  agent.destroy()
  return { responses, latenciesMs: latenciesMs.sort((a, b) => a - b) }
}

const NEVER = new Int32Array(new SharedArrayBuffer(4))
