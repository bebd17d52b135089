import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, test } from 'node:test'
import { formatAddress } from '../../src/base/address.ts'
import { loadConfig } from '../../src/config/config.ts'
import { formatConfigError } from '../../src/config/errors.ts'
import type { Sources } from '../../src/config/sources.ts'
import { configWarnings } from '../../src/config/warnings.ts'

/** The variables of the Dockerfile that the proxy reads. */
const IMAGE = Object.fromEntries(
  Array.from(
    readFileSync('Dockerfile', 'utf8').matchAll(/^ENV (FENCING_\w+)=(\S+)$/gm),
    ([, name = '', value]) => [name, value] as const,
  ),
)

function load(settings: object, others: Partial<Sources> = {}) {
  const text = JSON.stringify({ upstream: 'http://127.0.0.1:9000', routes: ['/a'], ...settings })
  return loadConfig({ file: 'fencing.json', text, env: {}, flags: {}, ...others })
}

function configOf(settings: object, others?: Partial<Sources>) {
  const loaded = load(settings, others)
  assert.ok(loaded.ok, loaded.ok ? '' : loaded.errors.map(formatConfigError).join('\n'))
  return loaded.config
}

const listenOf = (settings: object, others?: Partial<Sources>) =>
  formatAddress(configOf(settings, others).listen)

function errorsOf(settings: object, others?: Partial<Sources>): string[] {
  const loaded = load(settings, others)
  return loaded.ok ? [] : loaded.errors.map(formatConfigError)
}

test('listen is on loopback by default, and so is a port alone from any source', () => {
  assert.equal(listenOf({}), '127.0.0.1:8080')
  assert.equal(listenOf({ listen: 81 }), '127.0.0.1:81')
  assert.equal(listenOf({}, { env: { FENCING_PROXY_LISTEN: '81' } }), '127.0.0.1:81')
  assert.equal(listenOf({}, { flags: { listen: '81' } }), '127.0.0.1:81')
  for (const listen of [':81', '*:81', '0.0.0.0:81'])
    assert.equal(listenOf({ listen }), '0.0.0.0:81')
})

test('the image listens on every address, unless a source gives a host', () => {
  const env = IMAGE
  assert.equal(listenOf({}, { env }), '0.0.0.0:8080')
  assert.equal(listenOf({}, { env, flags: { observe: true } }), '0.0.0.0:8080')
  assert.equal(listenOf({ listen: 81 }, { env }), '0.0.0.0:81')
  assert.equal(listenOf({}, { env, flags: { listen: '81\n' } }), '0.0.0.0:81')
  for (const listen of ['127.0.0.1:81', 'unix:/run/fence.sock'])
    assert.equal(listenOf({ listen }, { env }), listen)
  assert.equal(formatAddress(configOf({ admin: 82 }, { env }).admin), '127.0.0.1:82')
})

test('the image warns of a data port on loopback, which no published port reaches', () => {
  const warningsOf = (listen: string, env = IMAGE) => configWarnings(configOf({ listen }, { env }))
  for (const listen of ['127.0.0.1:81', '127.0.0.2:81', '[::1]:81', 'localhost:81']) {
    assert.match(warningsOf(listen).join(), /unreachable .* set listen to 0\.0\.0\.0:81,/)
    assert.deepEqual(warningsOf(listen, {}), [])
    // With socket activation, the proxy does not listen there.
    assert.deepEqual(configWarnings(configOf({ listen }, { env: IMAGE, ignoresListen: true })), [])
  }
  for (const listen of ['81', '0.0.0.0:81', '[::]:81', '10.0.0.7:81', 'unix:/run/fence.sock'])
    assert.deepEqual(warningsOf(listen), [])
})

for (const store of [{ type: 'postgres' }, { type: 'etcd', endpoints: ['http://127.0.0.1:1'] }]) {
  describe(`with ${store.type}`, () => {
    test('listen needs a host, which is reported together with other errors', () => {
      assert.match(errorsOf({ store }).join('\n'), /^listen: must be given .* \(missing\)$/)
      assert.match(
        errorsOf({ store, advertise: '10.0.0.7' }, { flags: { listen: '81' } }).join('\n'),
        /^listen: must be given with a host .* \(found "81", --listen\)$/,
      )
      assert.match(errorsOf({ store, listen: 81, admin: 'x' }).join('\n'), /^listen: .*\nadmin: /)
      for (const listen of ['127.0.0.1:81', ':81', 'unix:/run/fence.sock'])
        assert.deepEqual(errorsOf({ store, listen }), [])
    })

    test('the image and a socket from systemd need no listen, and never advertise loopback', () => {
      for (const others of [{ env: IMAGE }, { ignoresListen: true }]) {
        for (const settings of [{ store }, { store, listen: 81 }]) {
          assert.equal(configOf(settings, others).advertise, undefined)
          assert.match(errorsOf({ ...settings, leases: true }, others).join(), /^advertise: /)
        }
      }
    })
  })
}
