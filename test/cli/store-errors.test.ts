/** The commands in a store's errors and warnings get the flags that select the store. */
import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { createLog } from '../../src/base/log.ts'
import { completeCommands } from '../../src/cli/place.ts'
import { StoreError } from '../../src/core/store/store.ts'
import { serve } from '../../src/server/serve.ts'
import { command } from '../support/cli/console.ts'
import { configFor, portOf, request, startUpstream, temporaryFolder } from '../support/harness.ts'
import { withCalls, withStore } from '../support/store.ts'
import { WITHOUT_THREADS } from '../support/threads.ts'
import { createMissingStore } from '../support/new-store.ts'

/** A long path must not be truncated. */
const FILE = `/etc${'/fencing'.repeat(100)}.yaml`
const ERROR = 'the schema is damaged: run "fencing-proxy store schema"'
const COMPLETE = `"fencing-proxy store schema --config ${FILE}"`

async function start(t: TestContext) {
  const data = await temporaryFolder(t)
  const fail = () => Promise.reject(new StoreError(ERROR))
  const failing = withStore((store) => withCalls(store, { read: fail, list: fail, count: fail }))
  const complete = (message: string) => completeCommands(message, { config: FILE })
  const config = configFor((await startUpstream(t)).url, data)
  createMissingStore(config.store)
  const running = await serve(
    config,
    { ...WITHOUT_THREADS, ...failing, log: () => createLog('silent', { write: () => undefined }) },
    [],
    undefined,
    { serve: ['fencing-proxy', 'serve'], file: FILE, complete },
  )
  t.after(() => running.close())
  const run = async (line: string) => {
    const { output, notes, failure } = await command([...line.split(' '), '--data', data])
    return output + notes + (failure?.message ?? '')
  }
  return { running, run }
}

test("each command that shows a store's error completes the command in it", async (t) => {
  const { run } = await start(t)
  for (const line of ['status', 'show /jobs/17', 'scopes', 'scopes --waiting']) {
    const output = await run(line)
    assert.ok(output.includes(COMPLETE), `${line}: ${output}`)
  }
})

test("status completes the command in a store's warning", async (t) => {
  const { running, run } = await start(t)
  running.conditions.raise('storeAtRisk', { event: 'store_warning' }, `old: ${ERROR}`)
  assert.ok((await run('status')).includes(`old: the schema is damaged: run ${COMPLETE}`))
})

test('/healthz, which other hosts can read, does not name the configuration file', async (t) => {
  const { running, run } = await start(t)
  await run('status')
  const headers = { Host: 'fence.internal' }
  const { body } = await request(portOf(running.addresses.admin), { path: '/healthz', headers })
  assert.match(body, /store schema/)
  assert.doesNotMatch(body, /--config/)
})
