import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseToken } from '../../src/model/token.ts'
import { loadConfig } from '../../src/config/config.ts'
import { configWarnings } from '../../src/config/warnings.ts'

function load(text: string, env = {}) {
  const routes = text.startsWith('routes') ? '' : "routes: [{ path: '/jobs/{job}' }]\n"
  return loadConfig({
    file: 'fencing.yaml',
    text: routes + text,
    env,
    flags: { upstream: 'http://127.0.0.1:9000' },
  })
}

function configOf(text: string, env = {}) {
  const loaded = load(text, env)
  assert.ok(loaded.ok, text)
  return loaded.config
}

test('token.max keeps every digit, with or without quotes', () => {
  for (const max of ['100', '1.0', '1.10', '0.4294967295', '9223372036854775807']) {
    const configs = [
      configOf(`token: { max: ${max} }`),
      configOf(`token: { max: '${max}' }`),
      configOf('', { FENCING_PROXY_TOKEN_MAX: max }),
    ]
    for (const { token } of configs) assert.equal(token.max, parseToken(max))
  }
})

test('an origin is written as a browser sends it', () => {
  assert.deepEqual(configOf("cors: { origins: ['https://App.example:443/'] }").cors?.origins, [
    'https://app.example',
  ])
})

test('an empty list of clients allows nobody, with a warning', () => {
  assert.match(configWarnings(configOf('clients: []')).join(), /nobody may own/)
})

test('access settings that cannot work are errors', () => {
  const client = '{ name: a, keyFile: k, scopes: [/] }'
  const cases = {
    'clients:': 'clients',
    'clients: [{ name: a, scopes: [/] }]': 'clients[0].keyFile',
    'clients: [{ name: a, keyFile: k }]': 'clients[0].scopes',
    'clients: [{ name: a, keyFile: k, scopes: [/jobs/*] }]': 'clients[0].scopes[0]',
    'clients: [{ name: a, certificate: c, scopes: [/] }]': 'clients[0].certificate',
    'clients: [{ name: a, key: s3cret, keyFile: k, scopes: [/] }]': 'clients[0].key',
    [`clients: [${client}, ${client}]`]: 'clients[1].name',
    'operators: [{ name: a }]': 'operators[0].keyFile',
    'operators: [{ name: a, keyFile: k, scopes: [/] }]': 'operators[0].scopes',
    'operators: [{ name: a, certificate: c }]': 'operators[0].certificate',
    'operators: [{ name: a, keyFile: k }, { name: a, keyFile: l }]': 'operators[1].name',
    "cors: { origins: ['https://*.example'] }": 'cors.origins[0]',
    'token: { max: -1 }': 'token.max',
    'token: { header: Fencing-Key }': 'token.header',
    "routes: [{ path: /a, scope: '/{header.Fencing-Key}' }]": 'routes[0].scope',
  }
  for (const [text, path] of Object.entries(cases)) {
    const loaded = load(text)
    assert.ok(!loaded.ok, text)
    assert.equal(loaded.errors[0]?.path, path)
    assert.doesNotMatch(JSON.stringify(loaded.errors), /s3cret/)
  }
})
