/**
 * Checks with the frameworks themselves that one resource has one scope, in every spelling that the
 * framework accepts. For each framework, a process routes paths as for an application and reports the id
 * of the job that it would look up. A write to any such path is either fenced as that job or refused.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { describe, test, type TestContext } from 'node:test'
import fc from 'fast-check'
import { loadConfig } from '../../../src/config/config.ts'
import { RequestHeaders } from '../../../src/http/headers.ts'
import { Routes } from '../../../src/core/routing/route.ts'
import { lacking } from '../../support/needs.ts'

const PYTHON = '/usr/bin/python3'

/** Why Debian's packages cannot be used here, or false. */
function without(...packages: string[]): string | false {
  const lists = packages.map((name) => `/var/lib/dpkg/info/${name}.list`)
  return lacking(lists, packages.join(' '))
}

const FRAMEWORKS = [
  {
    name: 'rails',
    command: ['ruby', 'test/system/frameworks/rails.rb'],
    missing: without('ruby-actionpack', 'ruby-activemodel'),
  },
  {
    name: 'django',
    command: [PYTHON, '-B', 'test/system/frameworks/django_jobs.py'],
    missing: without('python3-django'),
  },
  {
    name: 'flask',
    command: [PYTHON, '-B', 'test/system/frameworks/flask_jobs.py'],
    missing: without('python3-flask'),
  },
] as const

/** The job that the framework finds under a path; null if there is none. */
type Ask = (paths: readonly string[]) => Promise<(number | null)[]>

function start(t: TestContext, [program, ...args]: readonly string[]): Ask {
  const child = spawn(program ?? '', args, { stdio: ['pipe', 'pipe', 'inherit'] })
  const gone = new Promise((resolve) => child.once('exit', resolve))
  t.after(async () => {
    child.stdin.end()
    await gone
  })
  const lines: AsyncIterator<string, undefined> = createInterface(child.stdout)[
    Symbol.asyncIterator
  ]()
  return async (paths) => {
    child.stdin.write(paths.map((path) => `${JSON.stringify(path)}\n`).join(''))
    const ids: (number | null)[] = []
    while (ids.length < paths.length) {
      const { value, done } = await lines.next()
      assert.ok(!done, 'the framework has ended')
      ids.push(JSON.parse(value) as number | null)
    }
    return ids
  }
}

/** Texts that some framework reads as 17. */
// prettier-ignore
const SEVENTEENS = [
  '17', '017', '0017',
  '17.json', '17.xml', '17.', '17.0', '17.9', '17-title', '17-', '17abc', '17_', '1_7', '0_17',
  '17%20', '%2017', '%2017%20', '+17', '%2B17', '17+', '-17',
  '17%00', '17%00x', '17%0a', '%0a17', '17%09', '%0917', '%0b17', '%1f17', '17%0d',
  '17;x', '17;x=1', '17%3bx', '17,18', '17%2c18', '17:x', '17!', '17*', '17~', "17'", '17%22',
  '17%2f', '17%2fx', '17%5c', '17%3f', '17%23', '17%25', '17%2500', '17@x', '17=', '17&x', '17$',
  '17(x)',
  '0x11', '0b10001', '021', '0o21', '1.7e1', '17e0',
  '%31%37', '1%37', '%3117',
  '%EF%BC%91%EF%BC%97', '1%EF%BC%97', '%D9%A1%D9%A7', '%E0%A5%A7%E0%A5%AD',
  '%F0%9D%9F%8F%F0%9D%9F%95',
  '17%C2%A0', '%C2%A017', '%E3%80%8017', '%E2%80%8B17', '%EF%BB%BF17',
  '17%CC%81', '17%E9', '17é', '17%', '17%zz',
  '17|x', '17<x>', '17[]', '17{x}', '17^', '17`',
  '18446744073709551633', '4294967313', '00000000000000000000017',
  '17.json.json', '17-18', '17.18', '١٧', '17%E2%82%AC',
]
const AROUND = [
  '/jobs/ID',
  '/jobs/ID/',
  '/jobs/ID/state',
  '/jobs/ID/state/',
  '/jobs/ID.json',
  '/jobs/ID?x=18',
  '//jobs/ID',
  '/jobs//ID',
  '/jobs/./ID',
  '/jobs/18/../ID',
  '/%6aobs/ID',
  '/jobs/ID//',
  '/jobs/ID/state.json',
  '/Jobs/ID',
  '/jobs%2fID',
]
const SPELLINGS = AROUND.flatMap((path) =>
  SEVENTEENS.map((id) => Buffer.from(path.replace('ID', id)).toString('latin1')),
)

const NO_HEADERS = new RequestHeaders(['Host', 'api'])

function fencedAs(routes: Routes, path: string): string | undefined {
  const place = routes.resolve('PUT', path, NO_HEADERS)
  assert.notEqual(place.kind, 'pass', path)
  return place.kind === 'write' ? place.scope : undefined
}

for (const { name, command, missing } of FRAMEWORKS) {
  describe(name, { skip: missing }, () => {
    const loaded = loadConfig({ file: `config/frameworks/${name}.yaml`, env: {}, flags: {} })
    assert.ok(loaded.ok)
    const recipe = new Routes({ routes: loaded.config.routes, tokenHeader: 'fencing-token' })

    test('every spelling that it takes for job 17 is fenced as job 17, or refused', async (t) => {
      const ids = await start(t, command)(SPELLINGS)
      const taken = SPELLINGS.filter((_, i) => ids[i] === 17)
      const astray = (routes: Routes) =>
        taken.filter((path) => (fencedAs(routes, path) ?? '/jobs/17') !== '/jobs/17')
      assert.deepEqual(astray(recipe), [])
      assert.equal(fencedAs(recipe, '/jobs/17/state'), '/jobs/17')

      // A name that accepts any text shows that there is something to fence.
      const flags = { upstream: 'http://api', scope: ['/jobs/{job}/**'] }
      const bare = loadConfig({ env: {}, flags })
      assert.ok(bare.ok)
      const before = astray(new Routes({ ...bare.config, tokenHeader: 'fencing-token' }))
      assert.ok(before.length > 10, before.join(' '))
      t.diagnostic(
        `${taken.length} spellings lead to job 17; with {job}, ${before.length} of them unfenced`,
      )
    })

    test('whatever path it finds a job under is fenced as that job, or refused', async (t) => {
      const ask = start(t, command)
      const digits = fc.nat(2_000).map(String)
      const piece = fc.oneof(
        { weight: 4, arbitrary: digits },
        { weight: 2, arbitrary: fc.constant('17') },
        fc.constantFrom(
          '0',
          '_',
          '-',
          '.',
          '+',
          '%20',
          '%0a',
          '%00',
          ';',
          '%2f',
          '/',
          '.json',
          'state',
          '%EF%BC%97',
          '%',
          '%25',
          '..',
          '%2e',
        ),
        fc.string({ maxLength: 2 }).map((text) => encodeURIComponent(text)),
        fc.string({ unit: 'grapheme', maxLength: 2 }).map((text) => encodeURIComponent(text)),
      )
      const path = fc
        .array(piece, { minLength: 1, maxLength: 4 })
        .map((all) => `/jobs/${all.join('')}`)
      let found = 0
      let fenced = 0
      await fc.assert(
        fc.asyncProperty(fc.array(path, { minLength: 50, maxLength: 200 }), async (paths) => {
          const ids = await ask(paths)
          for (const [i, path] of paths.entries()) {
            const id = ids[i]
            if (id === null || id === undefined) continue
            found++
            const scope = fencedAs(recipe, path)
            if (scope === undefined) continue
            fenced++
            assert.equal(scope, `/jobs/${id}`, path)
          }
        }),
        { numRuns: 30 },
      )
      assert.ok(found > 200 && fenced > 100, `${found} found, ${fenced} fenced`)
    })
  })
}
