/** The plain lines of `serve`. test/system/cli/terminal.test.ts has a real terminal. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { describeStart } from '../../src/cli/output/start.ts'
import { loadConfig } from '../../src/config/config.ts'
import type { Flags } from '../../src/config/sources.ts'

const ADDRESSES = { data: '0.0.0.0:8080', admin: '127.0.0.1:9901' }
const JOBS = { path: '/jobs/{job}' }

function linesOf(settings: object, flags: Flags = {}, addresses = ADDRESSES): string[] {
  const text = JSON.stringify({ upstream: { url: 'http://api:9000' }, ...settings })
  const loaded = loadConfig({ file: 'fencing.json', text, env: {}, flags })
  assert.ok(loaded.ok, text)
  return describeStart(loaded.config, addresses)
}

test('the first line has the protocol and both addresses, and stays one line', () => {
  const tls = { cert: 'tls.crt', key: 'tls.key' }
  assert.equal(
    linesOf({ routes: [JOBS], tls })[0],
    'listening for HTTPS on 0.0.0.0:8080, in front of http://api:9000',
  )
  const socket = { ...ADDRESSES, data: 'unix:/run/a\nb.sock' }
  assert.equal(
    linesOf({ routes: [JOBS] }, { upstream: 'unix:/run/api.sock' }, socket)[0],
    'listening for HTTP on unix:/run/a\\u{a}b.sock, in front of unix:/run/api.sock',
  )
})

test('the second line claims no more than the settings fence', () => {
  const partly = 'fencing writes to /jobs/{job}; the settings let some writes pass unfenced'
  const many = ['/a', '/b', '/c', '/d', '/e']
  const cases: [object, Flags, string][] = [
    [{}, { observe: true }, 'fencing nothing, because of --observe'],
    [{ routes: [JOBS] }, { observe: true }, 'fencing nothing, because of --observe'],
    [
      { routes: [{ ...JOBS, mode: 'observe' }] },
      {},
      'fencing nothing, because no route has mode: enforce',
    ],
    [{}, { declare: ['a', 'b-{n}'] }, 'fencing writes to /** under the lock names a, b-{n}'],
    [{}, { scope: many }, 'fencing writes to /a; writes to /b; writes to /c; and 2 more'],
    [{ routes: [{ ...JOBS, methods: ['PUT'] }] }, {}, 'fencing PUT to /jobs/{job}'],
    [{ routes: [{ path: '/jobs/search', mode: 'pass' }, JOBS] }, {}, partly],
    [{ routes: [{ ...JOBS, missingToken: 'pass' }] }, {}, partly],
    [{ routes: [JOBS], unmatchedWrites: 'pass' }, {}, partly],
  ]
  for (const [settings, flags, expected] of cases)
    assert.equal(linesOf(settings, flags)[1], expected)
})

test('a proxy on loopback says how to serve other machines, and how to limit them', () => {
  const linesAt = (data: string) => linesOf({ routes: [JOBS] }, {}, { ...ADDRESSES, data })
  for (const data of ['127.0.0.1:81', '[::1]:81'])
    assert.match(
      linesAt(data)[3] ?? '',
      /^only this machine .* --listen 0\.0\.0\.0:81, .* clients /,
    )
  for (const data of ['0.0.0.0:81', '192.0.2.1:81', 'unix:/run/fence.sock'])
    assert.equal(linesAt(data).length, 3)
})

test('the third line has a URL only if the web UI responds there', () => {
  const lineOf = (admin: string) => linesOf({ routes: [JOBS] }, {}, { ...ADDRESSES, admin })[2]
  for (const admin of ['0.0.0.0:9901', '[::]:9901'])
    assert.equal(lineOf(admin), 'the web UI is at http://127.0.0.1:9901')
  assert.equal(lineOf('[::1]:9901'), 'the web UI is at http://[::1]:9901')
  for (const admin of ['192.0.2.1:9901', 'unix:/run/admin.sock'])
    assert.equal(
      lineOf(admin),
      `the web UI needs a loopback address, but the admin port is on ${admin}`,
    )
})
