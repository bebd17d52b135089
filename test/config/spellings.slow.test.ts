/** Settings as people write and save them mean the same as their plain form. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, describe, test } from 'node:test'
import { parseDuration } from '../../src/base/duration.ts'
import { loadConfig } from '../../src/config/config.ts'
import { formatConfigError } from '../../src/config/errors.ts'
import { parseSize } from '../../src/config/size.ts'
import type { Sources } from '../../src/config/sources.ts'
import { configWarnings } from '../../src/config/warnings.ts'

const folder = mkdtempSync(join(tmpdir(), 'fencing-spellings-'))
after(() => rmSync(folder, { recursive: true }))

const UPSTREAM = 'upstream:\n  url: http://127.0.0.1:9000\n'
const PLAIN = `${UPSTREAM}routes:\n  - path: /büro/{job}/**\n`

function load(content: string | Buffer, others: Partial<Sources> = {}) {
  const file = join(folder, 'fencing.yaml')
  writeFileSync(file, content)
  return loadConfig({ file, env: {}, flags: {}, ...others })
}

function configOf(content: string | Buffer, others?: Partial<Sources>) {
  const loaded = load(content, others)
  assert.ok(loaded.ok, loaded.ok ? '' : loaded.errors.map(formatConfigError).join('\n'))
  return loaded.config
}

function errorsOf(content: string | Buffer, others?: Partial<Sources>) {
  const loaded = load(content, others)
  assert.ok(!loaded.ok, 'no error was found')
  return loaded.errors.map(formatConfigError).join('\n')
}

describe('a file reads like a clean one', () => {
  const utf16 = (text: string) => Buffer.from(text, 'utf16le')
  const saved = {
    'as PowerShell writes it': utf16(`\ufeff${PLAIN.replaceAll('\n', '\r\n')}`),
    'in big-endian UTF-16': utf16(`\ufeff${PLAIN}`).swap16(),
    'in UTF-8 with a byte order mark': `\ufeff${PLAIN}`,
    'with CR line ends': PLAIN.replaceAll('\n', '\r'),
    'with no-break spaces': PLAIN.replaceAll(' ', '\u00a0'),
    'between empty documents': `---\n# head\n---\n${PLAIN}---\n# end\n`,
    'with empty sections and lists': `${PLAIN}log:\n  # level: debug\ntrustedProxies: []\n`,
    'with a schema for the editor': `$schema: ./schema.json\n${PLAIN}`,
    'in the form of the flags': 'upstream: http://127.0.0.1:9000\nroutes:\n  - /büro/{job}/**\n',
  }
  for (const [name, content] of Object.entries(saved)) {
    test(name, () => assert.deepEqual(configOf(content), configOf(PLAIN)))
  }
})

test('hundreds of routes can merge one anchor, and their own keys win', () => {
  const routes = Array.from(
    { length: 300 },
    (_, i) => `  - { settle: ${i}s, <<: *d, path: /${i} }\n`,
  )
  const head = `x-defaults: &d { settle: 1h, methods: [PUT] }\n${UPSTREAM}routes:\n`
  const last = configOf(head + routes.join('')).routes[299]
  assert.deepEqual([last?.settle, last?.methods], [299_000, ['PUT']])
})

describe('a value means the same as its plain form', () => {
  const forms = {
    'listen: 8081': 'listen: 127.0.0.1:8081',
    'listen: :8081': 'listen: 0.0.0.0:8081',
    'admin: 9902': 'admin: 127.0.0.1:9902',
    'leases: true': 'leases: {}',
    'leases: off': '',
    'store: { type: SQLite, create: No }': 'store: { create: false }',
    'fence: { settle: 0, maxWaiting: "10_000" }': 'fence: { settle: 0s, maxWaiting: 10000 }',
    'fence: { settleAfter: 202, maxWaiting: 1e3 }':
      'fence: { settleAfter: [202], maxWaiting: 1000 }',
    'history: { keep: 48h, maxSize: 1.5G }': 'history: { keep: 2d, maxSize: 1500MB }',
    'log: debug': 'log: { level: debug }',
    'trustedProxies: "10.0.0.1\\r\\n10.0.0.2\\n"': 'trustedProxies: [10.0.0.1, 10.0.0.2]',
    'log: { level: WARNING }': 'log: { level: warn }',
    'token: { max: 1.10 }': "token: { max: '1.10' }",
    'token: { max: 1234567890123456789 }': "token: { max: '1234567890123456789' }",
    '    methods: PUT, delete': '    methods: [PUT, DELETE]',
  }
  for (const [typed, plain] of Object.entries(forms)) {
    test(typed, () => assert.deepEqual(configOf(PLAIN + typed), configOf(PLAIN + plain)))
  }
})

test('variables and flags take the same forms as the file', () => {
  const env = {
    FENCING_PROXY_LEASES: 'True',
    FENCING_PROXY_STORE_CREATE: '0',
    FENCING_PROXY_FENCE_SETTLE: '1m30s\r',
  }
  assert.deepEqual(
    configOf(`${PLAIN}leases: false`, { env, flags: { listen: '81' } }),
    configOf(
      `${PLAIN}leases: {}\nstore: {create: false}\nfence: {settle: 90s}\nlisten: 127.0.0.1:81`,
    ),
  )
})

test('--scope splits a list of patterns, and keeps a comma inside a segment', () => {
  const scope = ['/jobs/{job},/tasks/{t}, /c/{c},', '/a,b/{id}']
  assert.deepEqual(
    configOf(UPSTREAM, { flags: { scope } }).routes.map(({ path }) => path),
    ['/jobs/{job}', '/tasks/{t}', '/c/{c}', '/a,b/{id}'],
  )
})

test('a comma inside a segment means the same in the flag, the variable and the file', () => {
  for (const [text, paths] of [
    ['/a,b/{id}', ['/a,b/{id}']],
    ['/a,b/{id}, /c\n/d,e,', ['/a,b/{id}', '/c', '/d,e']],
  ] as const) {
    for (const { routes } of [
      configOf(UPSTREAM, { flags: { scope: [text] } }),
      configOf(UPSTREAM, { env: { FENCING_PROXY_SCOPE: text } }),
      configOf(`${UPSTREAM}routes: ${JSON.stringify(text)}`),
    ]) {
      assert.deepEqual(
        routes.map(({ path }) => path),
        paths,
      )
    }
  }
})

test('the variable takes a list in which only some patterns have quotes', () => {
  const env = { FENCING_PROXY_SCOPE: '/a, "/b"' }
  assert.deepEqual(configOf(UPSTREAM, { env }), configOf(`${UPSTREAM}routes: [/a, /b]`))
})

test('a list in which a pattern lacks its slash gets a warning', () => {
  for (const FENCING_PROXY_SCOPE of ['/a/{a},b/{b}', '/a/{a}, b/{b}', '/a, b']) {
    const config = configOf(UPSTREAM, { env: { FENCING_PROXY_SCOPE } })
    assert.match(configWarnings(config).join(), /literal comma/)
  }
})

test('the flag and the variable take the same lists of patterns', () => {
  const expected = configOf(`${UPSTREAM}routes: [/a, /b]`)
  for (const list of ['/a\r\n/b\r\n', ' /a  , /b ', '["/a", "/b"]', "'/a','/b'"]) {
    assert.deepEqual(configOf(UPSTREAM, { flags: { scope: [list] } }), expected)
    assert.deepEqual(configOf(UPSTREAM, { env: { FENCING_PROXY_SCOPE: list } }), expected)
  }
})

test('durations and sizes have the right value', () => {
  const durations = ['1m30s', '1.1s', '1h 5min', '2 Seconds', 'PT1M0.5S', '1d']
  assert.deepEqual(
    durations.map(parseDuration),
    [90_000, 1100, 3_900_000, 2000, 60_500, 86_400_000],
  )
  const sizes = ['64Mi', '64MiB', '64 mb', '64M', '1.5k', '4096', 'Mi']
  assert.deepEqual(sizes.map(parseSize), [2 ** 26, 2 ** 26, 64e6, 64e6, 1500, 4096, undefined])
})

test('a number without a unit gets the form that works', () => {
  assert.match(errorsOf(`${PLAIN}leases: { defaultTtl: 15 }`), /add a unit, as in 15s/)
  assert.match(errorsOf(`${PLAIN}clientTimeout: "15"`), /add a unit, as in 15s/)
  assert.match(errorsOf(`${PLAIN}history: { keep: 7, maxSize: 64 }`), /as in 7d.*as in 64MB/s)
})

test('UTF-16 without a byte order mark is refused, and the cause is named', () => {
  assert.match(errorsOf(Buffer.from(PLAIN, 'utf16le')), /byte order mark; save it as UTF-8/)
})

test('bytes that are not valid in the encoding of the file are refused, and the cause is named', () => {
  const settings = [
    'routes: [{ path: /**, declare: [prüfung] }]',
    'routes: [{ path: /a, scope: prüfung }]',
    'routes: [/prüfung]',
    'routes: [/a]\ndata: prüfung',
  ]
  for (const setting of settings) {
    const text = UPSTREAM + setting
    configOf(text)
    const unpaired = Buffer.from(`\ufeff${text.replace('ü', '\ud800')}`, 'utf16le')
    for (const bytes of [Buffer.from(text, 'latin1'), unpaired])
      assert.match(errorsOf(bytes), /fencing.yaml cannot be read: .*save it as UTF-8/)
  }
})

test('thousands of routes may merge one anchor', () => {
  const routes = Array.from({ length: 2000 }, (_, i) => `  - { <<: *slow, path: /a${i} }\n`)
  const { routes: read } = configOf(
    `${UPSTREAM}x-a: &slow { mode: observe }\nroutes:\n${routes.join('')}`,
  )
  assert.equal(read.filter(({ mode }) => mode === 'observe').length, 2000)
})

test('a file past a limit is refused, and the limit is named', () => {
  assert.match(errorsOf('#'.repeat(4_000_001)), /limit of 4 MB/)
  assert.match(errorsOf('', { file: '/dev/zero' }), /limit of 4 MB/)
  assert.match(errorsOf('['.repeat(100_000)), /32 levels/)
  assert.match(errorsOf('a: 1\n'.repeat(2000)), /line 100\d .* 1000 keys/)
  assert.match(errorsOf(`- [${'1,'.repeat(1000)}]\n`.repeat(1000)), /YAML tokens/)
  assert.match(errorsOf(`${UPSTREAM}routes: ${'/a'.repeat(1001)}`), /at most 1000 segments/)
  assert.match(errorsOf(']'.repeat(3_000_000)), /:1:1\)/)
  assert.match(errorsOf('log: &a { <<: *a }'), /aliases expand to more than/)
  const wide = `x-a: &a [${'1,'.repeat(2000)}]\nx-b: [${'*a,'.repeat(2000)}]`
  assert.match(errorsOf(wide), /aliases expand to more than the limit of 1000000 values/)
  const merges = Array.from(
    { length: 60 },
    (_, i) => `x-${i + 1}: &a${i + 1} { <<: [*a${i}, *a${i}] }`,
  )
  assert.match(errorsOf(`x-0: &a0 { a: 1 }\n${merges.join('\n')}`), /alias/)
})

test('a path that probably never matches gets a warning', () => {
  const warningsOf = (content: string | Buffer) => configWarnings(configOf(content)).join()
  assert.match(warningsOf(`${PLAIN}  - path: /a/{a},/b/{b}`), /literal comma/)
})
