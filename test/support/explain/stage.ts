/** A real proxy in front of a real API, with a wall clock that the test moves. */
import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import type { Finding } from '../../../src/explain/findings/finding.ts'
import type { Overview } from '../../../src/explain/views.ts'
import { createLog } from '../../../src/base/log.ts'
import { invocationOf } from '../../../src/cli/invocation.ts'
import { loadConfig } from '../../../src/config/config.ts'
import type { Flags } from '../../../src/config/sources.ts'
import type { Builders } from '../../../src/server/builders.ts'
import { serve } from '../../../src/server/serve.ts'
import { command } from '../cli/console.ts'
import { temporaryFolder } from '../folder.ts'
import { portOf } from '../listen.ts'
import { request, type Ask } from '../request.ts'
import { startUpstream, type Seen } from '../upstream.ts'
import { assertSnapshot } from '../snapshot.ts'
import { PATIENT_CLOCK, WITHOUT_THREADS } from '../threads.ts'
import { getJson } from '../admin/ask.ts'
import { createMissingStore } from '../new-store.ts'

process.env['TZ'] = 'UTC'

export const MINUTE = 60_000
export const HOUR = 60 * MINUTE

export const JOBS = '/jobs/{job:int}/**'

/** The last segment of a path can ask the API for a status, for silence, or for a reset. */
function respond({ url, req, res }: Seen): void {
  const last = url.replace(/\?.*/, '').split('/').at(-1) ?? ''
  if (last === 'reset') req.socket.resetAndDestroy()
  else if (last !== 'hang') res.writeHead(Number(/^status(\d+)$/.exec(last)?.[1] ?? 200)).end()
}

export type Stage = Awaited<ReturnType<typeof stage>>

/** `settings` are those of a file. Without `routes`, it has the route `JOBS`. */
export async function stage(
  t: TestContext,
  settings: object = {},
  flags: Flags = {},
  builders: Partial<Builders> = {},
) {
  t.mock.timers.enable({ apis: ['Date'], now: Date.parse('2026-03-03T09:14:00Z') })
  const api = await startUpstream(t, respond)
  const data = await temporaryFolder(t)
  const log: Record<string, unknown>[] = []
  const transcript: string[] = []

  const configure = (changes: object, given: Flags) => {
    const { upstream, ...others } = changes as { upstream?: object }
    const text = JSON.stringify({
      listen: '127.0.0.1:0',
      admin: '127.0.0.1:0',
      trustedProxies: ['127.0.0.1'],
      upstream: { url: api.url, ...upstream },
      routes: [{ path: JOBS }],
      data,
      ...others,
    })
    const loaded = loadConfig({ env: {}, flags: given, file: 'fencing.json', text })
    assert.ok(loaded.ok, JSON.stringify(loaded))
    return loaded.config
  }
  const start = async (changes: object, given: Flags) => {
    const write = (line: string) => void log.push(JSON.parse(line) as Record<string, unknown>)
    const config = configure(changes, given)
    if (config.store.create === false) createMissingStore(config.store)
    const started = await serve(
      config,
      {
        ...WITHOUT_THREADS,
        clock: PATIENT_CLOCK,
        ...builders,
        log: (level) => createLog(level, { write }),
      },
      [],
      undefined,
      invocationOf({ config: '/etc/fencing.yaml', ...given }, {}),
    )
    t.after(() => started.close())
    return started
  }
  let running = await start(settings, flags)

  const pass = (ms: number) => t.mock.timers.tick(ms)
  const it = {
    api,
    data,
    log,
    pass,
    get port() {
      return portOf(running.addresses.data)
    },
    get adminPort() {
      return portOf(running.addresses.admin)
    },

    /** Sends a request such as `PUT /jobs/17`, a second after the last one. */
    send(line: string, token?: string | number, from = '10.0.0.1', ask: Ask = {}) {
      pass(1_000)
      const [method = '', path = ''] = line.split(' ')
      const headers = { 'X-Forwarded-For': from, ...ask.headers }
      return request(it.port, {
        method,
        path,
        ...(token !== undefined && { token }),
        ...ask,
        headers,
      })
    },

    async repeat(count: number, line: string, token?: string | number, from?: string) {
      for (let i = 0; i < count; i++) await it.send(line, token, from)
    },

    async reload(changes: object) {
      transcript.push(`# reload with ${JSON.stringify(changes)}\n`)
      await running.reload(configure(changes, flags))
    },

    /** `meanwhile` runs while the proxy is stopped. */
    async restart(changes = settings, given = flags, meanwhile?: () => Promise<unknown>) {
      transcript.push(`# restart${given.observe === true ? ' with --observe' : ''}\n`)
      await running.close()
      pass(1_000)
      await meanwhile?.()
      pass(1_000)
      flags = given
      running = await start(changes, given)
    },

    overview: () => getJson<Overview>(it, '/overview'),

    /** Fails unless the findings are exactly these, each given as `severity kind`. */
    async expect(...expected: `${Finding['severity']} ${Finding['kind']}`[]) {
      const { findings } = await it.overview()
      assert.deepEqual(
        findings.map(({ severity, kind }) => `${severity} ${kind}`),
        expected,
      )
    },

    /** Runs a command, and adds it to the snapshot. Returns its exit code and output. */
    async run(line: string) {
      const { output, notes, failure } = await command([...line.split(' '), '--data', data])
      const code = failure === undefined ? 0 : 1
      const error = failure?.message ? `fencing-proxy: ${failure.message}\n` : ''
      const text = `${output}${error}${notes}`
      transcript.push(`$ fencing-proxy ${line}\n${text}[exit code ${code}]\n`)
      return { code, text }
    },

    /** Compares all that the commands have printed with the snapshot of this name. */
    assertOutput(name: string) {
      const text = transcript
        .join('\n')
        .replaceAll(` --data ${data}`, '')
        .replaceAll(data, 'DATA')
        .replace(/\bposition-[\w-]+/g, 'position-ID')
        .replace(/(acceptRoutes:) \w+/g, '$1 ID')
        .replace(/(127\.0\.0\.1):\d{4,5}/g, '$1:PORT')
      assertSnapshot(`test/explain/status/snapshots/${name}.txt`, withoutMeasurements(text))
    },
  }
  return it
}

/** Durations of real exchanges, and random ids, differ in each run. */
function withoutMeasurements(text: string): string {
  return text
    .replace(/the slowest [\d.]+ m?s \([^)]*\)/g, 'the slowest …')
    .replace(/(would wait|  in) \d s/g, '$1 … s')
    .replace(/, in flight for \d s/g, '')
    .replace(/took [\d.]+ m?s/g, 'took …')
    .replace(/[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/g, 'ID')
}
