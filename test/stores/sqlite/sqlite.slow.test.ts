import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, test } from 'node:test'
import type { Worker } from 'node:worker_threads'
import Database from 'better-sqlite3'
import { retain } from '../../../src/base/sqlite-objects.ts'
import { StoreError, type Commit } from '../../../src/core/store/store.ts'
import { SqliteStore } from '../../../src/stores/sqlite/sqlite.ts'
import { joinToken } from '../../../src/model/token.ts'
import { storesApart } from '../apart.ts'
import { storeContract } from '../../support/stores/contract.ts'
import { storesHere, type OpenFile } from '../file.ts'
import { temporaryFolder } from '../folder.ts'
import { allLeases, QUIET, raise, terms, token } from '../../support/stores/session.ts'

const folder = temporaryFolder()
const open = storesHere()
const openApart = storesApart()
let files = 0
const OLD_SCHEMAS = [1, 2, 3, 4, 5] as const
const newPath = () => join(folder, `${files++}`, 'fence.db')

storeContract(
  'SQLite',
  () => {
    const path = newPath()
    return () => SqliteStore.open({ path, create: true }, QUIET)
  },
  { embedded: true },
)

describe('an SQLite store over several runs', () => {
  test('an SQLite store keeps its marks and their count across a restart', async () => {
    const path = newPath()
    const first = await open(path)
    const high = token('9007199254740993.9223372036854775807')
    await first.raise('a', high)
    await first.raise('b\0\u{1f512}', token('0'))
    const rows = await first.store.list('', undefined, 10)
    await first.close(true)

    const second = await open(path)
    assert.deepEqual([first.created, second.created], [true, false])
    assert.equal(await second.store.count(), 2)
    assert.deepEqual(await second.store.list('', undefined, 10), rows)
    assert.equal((await second.raise('a', token('9007199254740993.1'))).mark, high)
    await second.close(true)
  })

  test('an SQLite store keeps its leases across a kill, except those that were deleted', async () => {
    const path = newPath()
    const first = await openApart(path)
    await first.raise('a', terms('one'))
    await first.raise('b\0\u{1f512}', terms("two'\0"))
    await first.raise('c', terms('three'))
    await first.forget('c', token('1'))
    const rows = await first.leases()
    assert.equal(rows.length, 2)
    await first.kill()
    const second = await openApart(path)
    assert.deepEqual(await second.leases(), rows)
    assert.equal((await second.raise('c', terms('four'))).mark, token('2'))
    await second.close(true)
    const third = await openApart(path)
    assert.equal((await third.leases()).length, 3)
    await third.close(true)
  })

  test(
    'the -wal of an SQLite store stays small through thousands of empty commits',
    { skip: !existsSync('/dev/shm') },
    async () => {
      // In memory, because this needs thousands of syncs.
      const memory = mkdtempSync('/dev/shm/fencing-')
      try {
        const path = join(memory, 'fence.db')
        const store = await open(path)
        for (let i = 0; i < 9_000; i++) await store.commit()
        const { size } = statSync(`${path}-wal`)
        assert.ok(size < 20_000_000, `${size} bytes`)
        await store.close(true)
      } finally {
        rmSync(memory, { recursive: true })
      }
    },
  )

  test('commits do not change the size of the -wal, so that the disk need not record a new size', async () => {
    const path = newPath()
    const store = await open(path)
    const lengths = new Set<number>()
    for (let i = 0; i < 45; i++) {
      const raises = Array.from({ length: 50 }, (_, j) => raise(`/${i}/${j}`, token('1')))
      await store.commit({ raises })
      lengths.add(statSync(`${path}-wal`).size)
    }
    assert.deepEqual([...lengths], [4 * 1024 * 1024])
    await store.close(true)
  })

  for (const schema of OLD_SCHEMAS) {
    test(`an SQLite store of schema ${schema} is upgraded with all its marks and leases`, async () => {
      const path = newPath()
      makeOldStore(path, schema, 1)
      const first = await open(path)
      assert.equal(first.leftBehind, false)
      assert.equal(await first.store.count(), 2)
      assert.deepEqual(await first.store.list('', undefined, 9), [
        { scope: '/a', mark: token('41'), raisedAt: 17, raisedBy: undefined },
        { scope: '/b', mark: token('3.7'), raisedAt: 18, raisedBy: undefined },
      ])
      const lease = { scope: '/b', token: token('3.7'), grantedAt: 19, renewedAt: 19 }
      const leases = schema === 1 ? [] : [{ ...terms('old'), ...lease }]
      assert.deepEqual(await allLeases(first.store), leases)
      // Earlier versions than that of schema 3 did not record whether a token was spent.
      const spent = async (scope: string, text: string) =>
        (await first.raise(scope, token(text), { spentBy: 'x' })).spent
      assert.deepEqual([await spent('/a', '41'), await spent('/b', '3.7')], [schema < 3, true])
      assert.equal((await first.raise('/a', terms('one'))).mark, token('42'))
      const key = await first.store.sealingKey(randomBytes(32))
      await first.close(true)
      const second = await open(path)
      assert.equal(second.leftBehind, false)
      assert.deepEqual(
        (await allLeases(second.store)).map(({ id }) => id),
        schema === 1 ? ['one'] : ['one', 'old'],
      )
      assert.deepEqual(await second.store.sealingKey(randomBytes(32)), key)
      await second.close(true)
      const db = retain(new Database(path))
      assert.equal(db.pragma('user_version', { simple: true }), 6)
      db.close()
    })

    test(`after an unclean stop, an SQLite store of schema ${schema} treats every scope with a mark as in use`, async () => {
      const path = newPath()
      makeOldStore(path, schema, 0)
      const store = await open(path, { about: 'now' })
      assert.deepEqual(store.earlier, ['now'], 'it told nothing, and counts as this one')
      const older = async (scope: string, text: string) =>
        (await store.raise(scope, token(text))).older
      // The mark of /b had risen over a write that was under way.
      assert.deepEqual([await older('/a', '41'), await older('/b', '3.7')], [false, true])
      assert.deepEqual([await older('/a', '42'), await older('/c', '1')], [true, false])
      await store.close(true)
    })
  }

  test('the upgrade of an SQLite store of schema 4 keeps the writes that earlier runs left in flight', async () => {
    const path = newPath()
    makeOldStore(path, 4, 1)
    const db = retain(new Database(path))
    db.exec("INSERT INTO left_behind VALUES ('/a', 0, 40)")
    db.close()
    const store = await open(path, { about: 'now' })
    assert.deepEqual(store.earlier, ['now'])
    assert.equal((await store.raise('/a', token('41'))).older, true)
    await store.evictEarlier()
    assert.equal((await store.raise('/a', token('41'))).older, false)
    await store.close(true)
  })

  test('the presences of a run remain in an SQLite store, unless the run deleted them or evicted itself', async () => {
    const path = newPath()
    const found: boolean[] = []
    for (const ending of ['unused', 'used', 'left', 'evicted', '']) {
      const store = await open(path)
      found.push(store.leftBehind)
      await store.evictEarlier()
      if (ending !== 'unused') await store.raise('a', token('1'))
      if (ending === 'left') await store.commit({ presenceDeletes: ['a'] })
      await store.close(ending === 'evicted')
    }
    assert.deepEqual(found, [false, false, true, false, false])
  })

  test('after two crashed runs, an SQLite store keeps the older presence in a scope', async () => {
    const path = newPath()
    for (const text of ['5', '7']) {
      const store = await open(path)
      await store.raise('a', token(text))
      await store.close(false)
    }
    const third = await open(path)
    const older = async (text: string) => (await third.raise('a', token(text))).older
    assert.equal(await older('7'), true, 'a write of 5 may still be under way')
    await third.evictEarlier()
    assert.equal(await older('7'), false)
    await third.close(true)
  })

  test('an SQLite store keeps the last metadata of a crashed run, whatever later runs store', async () => {
    const path = newPath()
    const found: string[][] = []
    const crash = async (about: string, changes: Partial<Commit>) => {
      const store = await open(path, { about })
      found.push([...store.earlier])
      await store.commit(changes)
      await store.close(false)
    }
    const raises = [raise('a', token('1'))]
    await crash('1', { raises })
    await crash('2', {})
    await crash('3', { raises, metadata: '3, changed' })
    await crash('1', { raises })
    await crash('4', {})
    assert.deepEqual(found, [[], ['1'], ['1'], ['1', '3, changed'], ['1', '3, changed']])
  })

  test('an SQLite store keeps the presences of crashed runs until the last run is evicted, also across a restart', async () => {
    const path = newPath()
    for (const about of ['1', '2', '3']) {
      const store = await open(path, { about })
      await store.raise(about, token('1'))
      await store.close(false)
    }
    const older = async (store: OpenFile) => (await store.raise('1', token('2'))).older
    const first = await open(path)
    const { sessions } = await first.commit()
    assert.equal(sessions.length, 3)
    assert.equal((await first.commit({ evicts: sessions.slice(1) })).sessions.length, 1)
    assert.equal(await older(first), true)
    await first.close(true)
    const second = await open(path)
    assert.deepEqual(second.earlier, ['1'])
    assert.equal(await older(second), true)
    await second.evictEarlier()
    assert.equal(await older(second), false)
    await second.close(true)
    assert.deepEqual((await open(path)).earlier, [])
  })

  test('only its owner may read a store, because it holds the sealing key', async () => {
    const path = newPath()
    const modes = () =>
      [path, `${path}-wal`].map((file) => (statSync(file).mode & 0o777).toString(8))
    const first = await openApart(path)
    assert.deepEqual(modes(), ['600', '600'])
    await first.kill()
    for (const file of [path, `${path}-wal`]) chmodSync(file, 0o644)
    const second = await open(path)
    assert.deepEqual(modes(), ['600', '600'], 'a store of an earlier version, or a copy')
    await second.close(true)
  })

  test(
    'an SQLite store warns if everybody may read it and it belongs to another user',
    { skip: process.getuid?.() === 0 ? false : 'only root can become another user' },
    async () => {
      const path = newPath()
      await (await open(path)).close(true)
      for (const [file, mode] of [
        [folder, 0o755],
        [dirname(path), 0o777],
        [path, 0o666],
      ] as const)
        chmodSync(file, mode)
      const warnings: string[] = []
      const events = { ...QUIET, warned: (message: string) => void warnings.push(message) }
      process.seteuid?.(65534)
      try {
        await (await open(path, { events })).close(true)
      } finally {
        process.seteuid?.(0)
      }
      assert.match(
        warnings.join(),
        /^every user of this machine may read the store .* belong to user/,
      )
    },
  )

  test('an SQLite store keeps the presences of a run that was killed, or exited without closing it', async () => {
    const path = newPath()
    const first = await openApart(path)
    await first.raise('a', token('1'))
    await first.kill()
    const second = await openApart(path)
    assert.equal(second.leftBehind, true)
    assert.equal((await second.raise('a', token('2'))).older, true)
    await second.exit()
    const third = await openApart(path)
    assert.equal(third.leftBehind, true)
    assert.equal((await third.read('a'))?.mark, token('2'))
    await third.close(true)
  })

  test('an SQLite store keeps every acknowledged mark after kill -9 during a stream of commits', async () => {
    const path = newPath()
    const acknowledged = new Map<string, bigint>()
    for (let round = 1; round <= 12; round++) {
      const store = await openApart(path)
      for (const [scope, mark] of acknowledged) {
        const row = await store.read(scope)
        assert.ok(row !== undefined && row.mark >= mark, `round ${round}: ${scope}`)
      }
      let responses = 0
      const raiseAgainAndAgain = async (scope: string) => {
        for (let i = 0; i < 10; i++) {
          const { mark } = await store.raise(scope, joinToken(0n, BigInt(round * 1000 + i)))
          assert.ok(mark !== undefined)
          acknowledged.set(scope, mark)
          responses += 1
          if (responses === round * 25) void store.kill()
        }
      }
      const scopes = Array.from({ length: 40 }, (_, i) => `/jobs/${i}`)
      await Promise.allSettled(scopes.map(raiseAgainAndAgain))
      await store.kill()
    }
  })

  test('a new SQLite store leaves only its main file when it is closed', async () => {
    const path = newPath()
    const store = await open(path)
    await store.raise('a', token('1'))
    await store.close(false)
    assert.deepEqual(readdirSync(join(path, '..')), ['fence.db'])
  })

  test('an SQLite store makes checkpoints during a long run, and keeps every mark after a kill', async () => {
    const path = newPath()
    const store = await openApart(path)
    for (let batch = 0; batch < 5; batch++) {
      await Promise.all(
        Array.from({ length: 2500 }, (_, i) => store.raise(`/${batch}/${i}`, token('1'))),
      )
    }
    await store.kill()
    assert.ok(statSync(path).size > 100_000, 'marks have been moved to the main file')
    const again = await openApart(path)
    assert.equal(again.scopes, 12_500)
    await again.close(true)
  })
})

describe('an SQLite store and its thread', () => {
  const IMPOSSIBLE = joinToken(2n ** 64n, 0n)

  test('a commit that SQLite cannot store changes nothing, and the next commit succeeds', async () => {
    const store = await open(newPath())
    await store.raise('a', token('1'))
    const raises = [raise('a', token('2')), raise('b', IMPOSSIBLE), raise('c', token('1'))]
    await assert.rejects(store.commit({ raises }), StoreError)
    assert.equal((await store.store.read('a'))?.mark, token('1'))
    assert.equal(await store.store.count(), 1)
    assert.equal((await store.raise('b', token('1'))).mark, token('1'))
    await store.close(true)
  })

  test('a failed call to an SQLite store does not reject the other pending calls', async () => {
    const file = await open(newPath())
    const calls = [file.raise('a', IMPOSSIBLE), file.store.read('a'), file.store.count()]
    assert.deepEqual(
      (await Promise.allSettled(calls)).map(({ status }) => status),
      ['rejected', 'fulfilled', 'fulfilled'],
    )
  })

  test("a failed commit evicts no earlier run, and the next one stores the run's metadata", async () => {
    const path = newPath()
    const first = await open(path, { about: 'first' })
    await first.raise('a', token('1'))
    await first.close(false)
    const second = await open(path, { about: 'second' })
    const { sessions } = await second.commit()
    await second.close(false)

    const third = await open(path, { about: 'third' })
    await assert.rejects(third.commit({ evicts: sessions, raises: [raise('b', IMPOSSIBLE)] }))
    const response = await third.commit({ raises: [raise('a', token('2'))] })
    assert.deepEqual([response.sessions, response.raised[0]?.older], [sessions, true])
    await third.close(false)
    assert.deepEqual((await open(path)).earlier, ['first', 'third'])
  })

  test('if the thread of an SQLite store dies, pending and later calls reject with a message that says so', async () => {
    const deaths: StoreError[] = []
    const started = once(process, 'worker')
    const events = { ...QUIET, died: (error: StoreError) => void deaths.push(error) }
    const store = await open(newPath(), { events })
    const [thread] = (await started) as [Worker]
    const underway = Array.from({ length: 5 }, () => store.raise('a', token('1')))
    const outcomes = Promise.allSettled([...underway, store.store.read('a')])
    await thread.terminate()
    const isDeath = (error: unknown) =>
      error instanceof StoreError && /thread of the store died/.test(error.message)
    for (const outcome of await outcomes) {
      // The first ones may have been acknowledged in time.
      if (outcome.status === 'rejected') assert.ok(isDeath(outcome.reason))
    }
    await assert.rejects(store.raise('a', token('2')), isDeath)
    await assert.rejects(store.store.list('', undefined, 1), isDeath)
    await store.store.close()
    assert.equal(deaths.length, 1)
  })

  test('a new SQLite store creates its missing parent folders', async () => {
    const path = join(folder, 'x', 'y', 'z', 'fence.db')
    const store = await open(path)
    assert.ok(existsSync(path))
    await store.close(true)
  })
})

/** Makes a store like those of earlier versions, with two marks. The second was spent, and has a lease. */
function makeOldStore(path: string, schema: (typeof OLD_SCHEMAS)[number], clean: 0 | 1): void {
  mkdirSync(dirname(path), { recursive: true })
  const db = retain(new Database(path))
  if (schema >= 4) {
    db.exec(SCHEMA_4)
    if (schema === 5) db.exec(TO_SCHEMA_5)
    if (clean) db.exec('UPDATE marks SET presence = 0')
    db.prepare('UPDATE run SET clean = ?').run(clean)
    db.close()
    return
  }
  db.exec(`
    BEGIN;
    CREATE TABLE marks (
      scope TEXT NOT NULL PRIMARY KEY,
      generation INTEGER NOT NULL,
      number INTEGER NOT NULL,
      raised_at INTEGER NOT NULL,
      overlapping INTEGER NOT NULL
      ${schema === 3 ? ', spent INTEGER NOT NULL' : ''}
    ) STRICT, WITHOUT ROWID;
    CREATE TABLE run (clean INTEGER NOT NULL, complete INTEGER NOT NULL, probes INTEGER NOT NULL) STRICT;
    INSERT INTO run (clean, complete, probes) VALUES (${clean}, 1, 0);
    INSERT INTO marks VALUES ('/a', 0, 41, 17, 0${schema === 3 ? ', 0' : ''}), ('/b', 3, 7, 18, 1${schema === 3 ? ', 1' : ''});
    PRAGMA application_id = 1717923427;
    ${schema === 1 ? '' : LEASES_OF_SCHEMA_2}
    PRAGMA user_version = ${schema};
    COMMIT;
    PRAGMA journal_mode = WAL;
  `)
  db.close()
}

const SCHEMA_4 = `
  BEGIN;
  CREATE TABLE marks (
    scope TEXT NOT NULL PRIMARY KEY,
    generation INTEGER NOT NULL,
    number INTEGER NOT NULL,
    raised_at INTEGER NOT NULL,
    presence INTEGER NOT NULL,
    spent_by TEXT
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE left_behind (
    scope TEXT NOT NULL PRIMARY KEY,
    generation INTEGER NOT NULL,
    number INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE leases (
    scope TEXT NOT NULL PRIMARY KEY,
    id TEXT NOT NULL,
    generation INTEGER NOT NULL,
    number INTEGER NOT NULL,
    holder TEXT NOT NULL,
    ttl_ms INTEGER NOT NULL,
    granted_at INTEGER NOT NULL,
    renewed_at INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE run (clean INTEGER NOT NULL, complete INTEGER NOT NULL, renewals INTEGER NOT NULL) STRICT;
  INSERT INTO run (clean, complete, renewals) VALUES (1, 1, 0);
  INSERT INTO marks VALUES ('/a', 0, 41, 17, 1, NULL), ('/b', 3, 7, 18, 2, 'somebody');
  INSERT INTO leases VALUES ('/b', 'old', 3, 7, 'holder of old', 15000, 19, 19);
  PRAGMA application_id = 1717923427;
  PRAGMA user_version = 4;
  COMMIT;
  PRAGMA journal_mode = WAL;
`

const TO_SCHEMA_5 = `
  ALTER TABLE leases ADD COLUMN sealed INTEGER NOT NULL DEFAULT 0;
  ALTER TABLE run ADD COLUMN about TEXT;
  CREATE TABLE earlier_runs (id INTEGER PRIMARY KEY, about TEXT) STRICT;
  CREATE TABLE sealing_key (key BLOB NOT NULL) STRICT;
  PRAGMA user_version = 5;
`

const LEASES_OF_SCHEMA_2 = `
  CREATE TABLE leases (
    scope TEXT NOT NULL PRIMARY KEY,
    id TEXT NOT NULL,
    generation INTEGER NOT NULL,
    number INTEGER NOT NULL,
    holder TEXT NOT NULL,
    ttl_ms INTEGER NOT NULL,
    granted_at INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  INSERT INTO leases VALUES ('/b', 'old', 3, 7, 'holder of old', 15000, 19);`
