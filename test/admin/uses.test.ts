/** Reading the uses of several replicas in pages, from real histories. */
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import type { PeerClient } from '../../src/admin/peers/client.ts'
import type { Replies } from '../../src/admin/peers/local.ts'
import { createHistories } from '../../src/admin/queries/uses.ts'
import type { Token } from '../../src/model/token.ts'
import type { History, HistoryQuery } from '../../src/evidence/history/history.ts'
import { temporaryFolder } from '../stores/folder.ts'
import { WITHOUT_THREADS } from '../support/threads.ts'

/** More than two pages. */
const WRITES = 2_100
/** A page has 1000 entries, so it ends within a millisecond. */
const AT_ONCE = 7

/** It outlasts the test's hooks, because an open history warns if its folder is gone. */
const root = temporaryFolder()

/** A history with one write in each of many scopes. They begin `stepMs` apart, in groups. */
function historyOf(t: TestContext, name: string, from: number, stepMs: number) {
  const folder = join(root, name)
  mkdirSync(folder)
  let now = from
  const history = WITHOUT_THREADS.history({
    folder,
    keepMs: 86_400_000,
    maxBytes: 64e6,
    warned: (message) => assert.fail(message),
    now: () => now,
  })
  t.after(() => history.close())
  for (let i = 0; i < WRITES; i++) {
    if (i % AT_ONCE === 0) now += stepMs
    history.note({ event: 'write', scope: `/${name}/${i}`, token: 1n as Token })
  }
  return history
}

async function countUsedScopes(own: History, other: History, since: number): Promise<number> {
  const local: Pick<Replies, 'history'> = { history: (query) => own.find(query) }
  const ask = async (_: 'history', query: HistoryQuery) => ({
    replies: [{ replica: 'other', response: await other.find(query) }],
    others: [],
  })
  const histories = createHistories({
    local: local as Replies,
    others: { ask } as unknown as PeerClient,
    replica: { isValid: true },
  })
  const scopes = new Set<string>()
  for await (const uses of histories.usesSince(since))
    for (const { scope } of uses) scopes.add(scope)
  return scopes.size
}

test('no use is skipped if the full pages of two replicas end at different times', async (t) => {
  const since = Date.now() - 3_600_000
  const busy = historyOf(t, 'busy', since + 300_000, 1_000)
  const quiet = historyOf(t, 'quiet', since, 2_000)
  assert.equal(await countUsedScopes(busy, quiet, since), 2 * WRITES)
  assert.equal(await countUsedScopes(quiet, busy, since), 2 * WRITES)
})
