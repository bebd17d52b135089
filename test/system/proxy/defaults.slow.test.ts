import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { CLI } from '../../support/built.ts'
import { temporaryFolder, until, write, type Lifetime } from '../../support/harness.ts'
import { startProgram, type Started } from '../../support/program.ts'
import { lackingHistory, releasedCli } from '../../support/releases.ts'
import { startSlowApi, WITHOUT_SLOW_API } from './slow-api.ts'

const NO_HISTORY = lackingHistory()

/**
 * The built proxy with default settings, in front of nginx and gunicorn. Token 41 sends a write of 20 s, something
 * goes wrong, and token 42 takes over. The default settle lasts up to a minute, so the cases run concurrently.
 */

const IN_ORDER = ['41 began', '41 landed', '42 began', '42 landed']
const LIMIT_MS = 60_000

/** An API and a store, which outlast the proxy's restarts. */
async function deploy(t: Lifetime) {
  const api = await startSlowApi(t, 4)
  const folder = await temporaryFolder(t)
  const seen = (event: string) => until(() => api.events().includes(event), event, LIMIT_MS)
  return {
    start: (cli = CLI) => startProgram(t, api.url, { folder, cli }),
    async beginSlowWrite({ port }: Started) {
      // The proxy may end before it responds.
      write(port, 41, { path: '/jobs/17/state?20' }).catch(() => undefined)
      await seen('41 began')
    },
    async timeOutAtGateway({ port }: Started) {
      const { status, headers } = await write(port, 41, { path: '/jobs/17/impatient?20' })
      assert.deepEqual([status, headers['fencing-result']], [504, 'accepted'])
      await seen('41 began')
    },
    /** Token 42 must succeed at its first attempt. Returns the API's events once both writes have landed. */
    async takeOver({ port }: Started) {
      const { status, body } = await write(port, 42, { path: '/jobs/17/state?0' })
      assert.equal(status, 200, body)
      assert.equal((await write(port, 41, { path: '/jobs/17/state?0' })).status, 409)
      await seen('41 landed')
      return api.events()
    },
  }
}

async function stop({ child, ended }: Started): Promise<number | null> {
  child.kill('SIGTERM')
  return (await ended).code
}

describe('in front of nginx and gunicorn', { concurrency: true, skip: WITHOUT_SLOW_API }, () => {
  test('writes stay in order through a gateway timeout', async (t) => {
    const site = await deploy(t)
    const proxy = await site.start()
    await site.timeOutAtGateway(proxy)
    assert.deepEqual(await site.takeOver(proxy), IN_ORDER)
  })

  test('writes stay in order through kill -9', async (t) => {
    const site = await deploy(t)
    const proxy = await site.start()
    await site.beginSlowWrite(proxy)
    await proxy.kill()
    assert.deepEqual(await site.takeOver(await site.start()), IN_ORDER)
  })

  test('writes stay in order through a clean restart during a settle', async (t) => {
    const site = await deploy(t)
    const proxy = await site.start()
    await site.timeOutAtGateway(proxy)
    assert.equal(await stop(proxy), 0)
    const next = await site.start()
    assert.deepEqual(await site.takeOver(next), IN_ORDER)
    assert.equal(next.events('settle_resumed').length, 1)
  })

  for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
    test(
      `writes stay in order through an upgrade from the last release, with ${signal} during a write`,
      { skip: NO_HISTORY },
      async (t) => {
        const site = await deploy(t)
        const released = await site.start(await releasedCli())
        await site.beginSlowWrite(released)
        released.child.kill(signal)
        await released.ended
        assert.deepEqual(await site.takeOver(await site.start()), IN_ORDER)
      },
    )
  }
})
