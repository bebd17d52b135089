import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { skipReason } from '../../support/needs.ts'
import { BULLMQ, NATS, OLDER_PG_BOSS, PG_BOSS, TEMPORAL, type Queue } from './queue-kinds.ts'
import { startQueue } from './queues.ts'
import { isInstalled } from './recipe.ts'
import type { Change } from './script.ts'

function needs(queue: Queue) {
  return {
    skip: isInstalled('micromamba') ? queue.lacking() : skipReason('micromamba not found'),
  }
}

const WITH_LEASE: readonly Change[] = [
  ['import { render }', "import { FencingClient } from './own/client.mjs'\nimport { render }"],
  [
    'const response =',
    "await new FencingClient('http://127.0.0.1:8080').withLease({ scope: '/reports/17' }, async ({ token }) => { const response =",
  ],
  ['${text}`)', '${text}`) })'],
]

describe('job queue recipes', { concurrency: 2, timeout: 900_000 }, () => {
  for (const kind of [TEMPORAL, NATS, BULLMQ, PG_BOSS, OLDER_PG_BOSS]) {
    test(
      `${kind.name}: a worker that pauses before its first write cannot overwrite its successor`,
      needs(kind),
      async (t) => {
        const queue = await startQueue(t, kind)
        await queue.enqueue()
        const paused = await queue.startPausedWorker()
        await queue.operate('expire()')
        await queue.startWorker('next')
        await queue.operate('reaches("completed")')
        assert.equal(await paused.wake(), '409 stale')
        assert.deepEqual(queue.writes(), ['1.2 next'])
      },
    )
  }

  for (const kind of [TEMPORAL, NATS, BULLMQ, PG_BOSS]) {
    test(
      `${kind.name}: failed writes fail the job, and tokens rise with a second job and a manual retry`,
      needs(kind),
      async (t) => {
        const queue = await startQueue(t, kind)
        await queue.enqueue()
        const paused = await queue.startPausedWorker()
        await queue.operate('remove()')
        await queue.enqueue()
        queue.api.status = 500
        await queue.startWorker('next')
        await queue.operate('reaches("failed")')
        queue.api.status = 200
        await (kind.hasRetry ? queue.operate('retry()') : queue.enqueue())
        await queue.operate('reaches("completed")')
        assert.equal(await paused.wake(), '409 stale')
        const last = kind.hasRetry ? '2.4 next' : '3.1 next'
        assert.deepEqual(queue.writes(), ['2.1 next', '2.2 next', '2.3 next', last])
      },
    )
  }

  // The page warns of these three.
  for (const [name, changes, overrides, writes] of [
    ['withLease', WITH_LEASE, { leases: {} }, ['1 next', '2 paused']],
    ['attemptsMade', [['attemptsStarted', 'attemptsMade + 1']], {}, ['1.1 next', '1.1 paused']],
  ] as const) {
    test(
      `bullmq: ${name} lets the paused worker overwrite its successor`,
      needs(BULLMQ),
      async (t) => {
        const queue = await startQueue(t, BULLMQ, overrides)
        await queue.enqueue()
        const paused = await queue.startPausedWorker(changes)
        await queue.startWorker('next', changes)
        await queue.operate('reaches("completed")')
        await paused.wake()
        assert.deepEqual(queue.writes(), writes)
      },
    )
  }

  test('bullmq: resetAttemptsStarted repeats a token', needs(BULLMQ), async (t) => {
    const queue = await startQueue(t, BULLMQ)
    await queue.enqueue()
    await queue.startWorker('next')
    await queue.operate(
      'reaches("completed")',
      'retry({ resetAttemptsStarted: true })',
      'reaches("completed")',
    )
    assert.deepEqual(queue.writes(), ['1.1 next', '1.1 next'])
  })
})
