/** A command starts only under its lease, and the lease is released only when all of its processes have ended. */
import assert from 'node:assert/strict'
import net from 'node:net'
import { describe, test } from 'node:test'
import { startRelay, type Relay } from '../../client/relay.ts'
import { listenOn, until } from '../../support/harness.ts'
import { pause } from '../../support/pause.ts'
import { SCOPE, startFence, startRun } from './wrapper.ts'

const releases = ({ requests }: Relay) => requests.filter((line) => line.startsWith('DELETE '))

describe('the lease of a run', { timeout: 240_000, concurrency: 2 }, () => {
  test('is held while a process that the command has left ends, which cannot write any more', async (t) => {
    const { url, upstream, isHeld } = await startFence(t)
    const run = startRun(t, url, ['--grace', '5m'], `trap '' TERM; cat <&0 & echo {url}`)
    const local = await run.firstLine()
    await until(() => run.stderr.includes('left running'))
    assert.equal((await fetch(local + SCOPE, { method: 'PUT' })).status, 409)
    assert.deepEqual([upstream.seen.length, await isHeld()], [0, true])
    run.child.stdin.end()
    await run.exits(0)
    assert.equal(await isHeld(), false)
  })

  test('is not released before the command has ended, even if it counts as lost', async (t) => {
    const { proxy } = await startFence(t)
    const relay = await startRelay(t, proxy.port)
    const flags = ['--ttl', '2s', '--grace', '5m']
    const run = startRun(t, relay.url, flags, `trap '' TERM; echo {url}; cat`)
    const local = await run.firstLine()
    relay.loses = (line) => !line.startsWith('DELETE ')
    await until(() => run.stderr.includes('is lost'))
    assert.equal((await fetch(local + SCOPE, { method: 'PUT' })).status, 409)
    assert.deepEqual(releases(relay), [])
    run.child.stdin.end()
    await run.exits(76)
  })

  const skip = process.platform !== 'linux' && '--listen needs Linux'
  test('starts no command if it is lost while the port is busy', { skip }, async (t) => {
    const { proxy, isHeld } = await startFence(t)
    const relay = await startRelay(t, proxy.port)
    const other = net.createServer()
    t.after(() => other.close())
    const flags = ['--ttl', '2s', '--listen', `127.0.0.1:${await listenOn(other)}`]
    const run = startRun(t, relay.url, flags, 'echo ran')
    await until(() => relay.requests.length > 1, 'a renewal shows that the grant has arrived')
    await pause(run.child)
    await until(async () => !(await isHeld()))
    other.close()
    run.child.kill('SIGCONT')
    await run.exits(76)
    assert.equal(run.stdout, '')
  })
})
