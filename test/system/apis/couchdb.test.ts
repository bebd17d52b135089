import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  checkReads,
  checkWrites,
  holding,
  READER,
  readSample,
  recipeFor,
  startFence,
  takeOver,
  type Api,
  type Calls,
  type Holder,
} from './fenced-api.ts'
import { importSource, type Methods } from './libraries.ts'
import { startPouchDbServer } from './servers.ts'

type Database = Methods<
  | 'put'
  | 'post'
  | 'remove'
  | 'bulkDocs'
  | 'upsert'
  | 'putAttachment'
  | 'removeAttachment'
  | 'createIndex'
  | 'deleteIndex'
  | 'destroy'
  | 'compact'
  | 'allDocs'
  | 'bulkGet'
  | 'changes'
  | 'find'
  | 'explain'
  | 'query'
  | 'revsDiff'
> &
  Methods<'get', { _rev: string; by?: string }> & { replicate: Methods<'from' | 'to'> }

const VIEW = { map: 'function (doc) { emit(doc._id) }' }

test('the CouchDB recipe', async (t) => {
  const upstream = await startPouchDbServer(t)
  const sample = readSample('couchdb')
  const fence = await startFence(t, upstream, sample)
  const { PouchDB } = await importSource<{ PouchDB: new (url: string) => Database }>(
    t,
    `import PouchDB from 'pouchdb'
     import find from 'pouchdb-find'
     import upsert from 'pouchdb-upsert'
     PouchDB.plugin(find).plugin(upsert)
     export { PouchDB }`,
  )
  const { connect } = await importSource<{ connect: (holder: Holder, name: string) => Database }>(
    t,
    recipeFor(fence, 'couchdb.mjs'),
  )
  let databases = 0
  const newDatabase = () => new PouchDB(`${upstream}/other-${++databases}`)
  const apiOf = (name: string, scopes: string[]): Api<Database> => ({
    fence,
    scopes,
    connect: (holder) => connect(holder, name),
    state: async () => (await fetch(`${upstream}/${name}/_all_docs`)).json(),
    refusal: { status: 412 },
  })
  const jobs = apiOf('jobs', ['/jobs/c', '/jobs/d'])
  const archive = apiOf('archive', ['/archive'])

  for (const api of [jobs, archive]) {
    await checkWrites(t, api, writes(newDatabase))
    await checkReads(t, api, /"c"/, reads(newDatabase))
  }
  await checkWrites(t, archive, {
    'an id with a slash': (db) => db.put({ _id: 'users/1' }),
    'an id with # and a final dot': (db) => db.put({ _id: '#1 Acme Inc.' }),
    destroy: (db) => db.destroy(),
  })

  const lost = await takeOver(fence, '/jobs/a')
  const kept = await takeOver(fence, '/jobs/b')
  const owner = jobs.connect(lost.owner)
  const stale = jobs.connect(lost.stale)
  const late = async () => ({ ...(await owner.get('a')), by: 'stale' })
  const override = async (holder: Holder) =>
    send('PUT', `${fence.url}/jobs/b`, holder, await late())

  await t.test(
    '_bulk_docs writes nothing if one of two documents is lost, or without a token',
    async () => {
      const before = await jobs.state()
      const docs = [await late(), await owner.get('b')]
      await assert.rejects(jobs.connect(holding(kept.owner, lost.stale)).bulkDocs(docs), {
        status: 412,
        scopes: ['/jobs/a'],
      })
      await assert.rejects(jobs.connect(READER).bulkDocs(docs), { status: 428 })
      assert.deepEqual(await jobs.state(), before)
    },
  )

  await t.test('a body that overrides the URL does not reach a lost document', async () => {
    assert.equal(await override(lost.stale), 400)
    assert.equal(await override(holding(kept.owner, lost.stale)), 412)
    assert.equal((await owner.get('a')).by, undefined)
  })

  await t.test('the owner of one document cannot delete the database', async () => {
    await assert.rejects(owner.destroy(), { status: 403 })
  })

  await t.test('only an owner compacts', async () => {
    await assert.rejects(stale.compact(), { status: 412 })
    assert.deepEqual(await owner.compact(), { ok: true })
  })

  await t.test('a stale read gets the staleStatus too, which is otherwise 409', async () => {
    await assert.rejects(stale.get('a'), { status: 412 })
    await fence.program.reload({
      routes: sample.routes.map((route) => ({ ...route, staleStatus: undefined })),
    })
    await assert.rejects(stale.get('a'), { status: 409 })
    await assert.rejects(stale.bulkDocs([await late()]), { status: 409 })
  })

  await t.test('the sample stops external tokens that a single route lets through', async (t) => {
    const attempts = async (routes: typeof sample.routes) => {
      const { url } = await startFence(t, upstream, { ...sample, leases: undefined, routes })
      const worker = (scope: string, token: string) => ({
        headers: { 'Fencing-Token-Scope': scope, 'Fencing-Token': token },
      })
      assert.equal(
        await send('PUT', `${url}/jobs/a`, worker('/jobs/a', '42'), await owner.get('a')),
        201,
      )
      const bulk = async (holder: Holder) =>
        send('POST', `${url}/jobs/_bulk_docs`, holder, { docs: [await late()] })
      return [
        await bulk({ headers: { 'Fencing-Token': '41' } }),
        await bulk(worker('/jobs/a', '41')),
        await send('PUT', `${url}/jobs/b`, worker('/jobs/a, /jobs/b', '41, 7'), await late()),
        (await owner.get('a')).by,
      ]
    }
    assert.deepEqual(await attempts(sample.routes), [400, 412, 412, undefined])
    assert.deepEqual(await attempts([{ path: '/jobs/{doc}/**' }]), [201, 400, 201, 'stale'])
  })
})

async function send(method: string, url: string, holder: Holder, json: unknown): Promise<number> {
  const headers = { ...holder.headers, 'Content-Type': 'application/json' }
  return (await fetch(url, { method, headers, body: JSON.stringify(json) })).status
}

function writes(newDatabase: () => Database): Calls<Database> {
  return {
    put: (db) => db.put({ _id: 'c' }),
    post: (db) => db.post({ _id: 'd' }),
    bulkDocs: async (db, reader) => db.bulkDocs([await reader.get('c'), await reader.get('d')]),
    upsert: (db) => db.upsert('c', () => ({ state: 'done' })),
    putAttachment: async (db, reader) =>
      db.putAttachment(
        'c',
        'Acme Inc./#1.txt',
        (await reader.get('c'))._rev,
        Buffer.from('text'),
        'text/plain',
      ),
    removeAttachment: async (db, reader) =>
      db.removeAttachment('c', 'Acme Inc./#1.txt', (await reader.get('c'))._rev),
    remove: async (db, reader) => db.remove(await reader.get('d')),
    async 'replication to the database'(db) {
      const source = newDatabase()
      await source.put({ _id: 'd', state: 'replicated' })
      await db.replicate.from(source)
    },
    'put of a design document': (db) => db.put({ _id: '_design/views', views: { ids: VIEW } }),
    createIndex: (db) =>
      db.createIndex({ index: { fields: ['state'], ddoc: 'index', name: 'state' } }),
    deleteIndex: (db) => db.deleteIndex({ ddoc: '_design/index', name: 'state' }),
  }
}

function reads(newDatabase: () => Database): Calls<Database> {
  return {
    get: (db) => db.get('c'),
    allDocs: (db) => db.allDocs({ keys: ['c'] }),
    bulkGet: (db) => db.bulkGet({ docs: [{ id: 'c' }] }),
    changes: (db) => db.changes({ doc_ids: ['c'] }),
    find: (db) => db.find({ selector: { _id: 'c' } }),
    explain: (db) => db.explain({ selector: { _id: 'c' } }),
    revsDiff: (db) => db.revsDiff({ c: ['9-a'] }),
    // Long keys are sent as POST.
    'a view': (db) => db.query('views/ids', { keys: ['c', 'x'.repeat(3000)] }),
    'a temporary view': (db) => db.query(VIEW),
    async 'replication from the database'(db) {
      const copy = newDatabase()
      await db.replicate.to(copy)
      return copy.get('c')
    },
  }
}
