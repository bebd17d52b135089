/** What ends the command when `run` is killed. `exits` waits until no process of the command is left. */
import assert from 'node:assert/strict'
import { copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { describe, test } from 'node:test'
import { rootCertificates } from 'node:tls'
import { listProcesses } from '../../../src/cli/commands/run/proc.ts'
import { temporaryFolder } from '../../support/harness.ts'
import { startFence, startRun, type Wrapper } from './wrapper.ts'

const GRACE = ['--grace', '100ms']

/** Only SIGKILL ends it, and its subprocess has a session of its own. */
const STUBBORN = `trap '' TERM; (setsid sleep 300 &); echo $$; sleep 300`

async function findWatchdog(run: Wrapper): Promise<number> {
  const command = Number(await run.firstLine())
  const watchdog = listProcesses().find(
    ({ pid, parent }) => parent === run.child.pid && pid !== command,
  )
  return watchdog?.pid ?? assert.fail('there is no watchdog')
}

async function kill(run: Wrapper): Promise<void> {
  await run.firstLine()
  run.child.kill('SIGKILL')
  await run.exits('SIGKILL')
}

describe("run's watchdog", { timeout: 120_000, skip: process.platform !== 'linux' }, () => {
  test('waits in a shell, and survives the signals that a service manager sends to a job', async (t) => {
    const run = startRun(t, (await startFence(t)).url, GRACE, STUBBORN)
    const watchdog = await findWatchdog(run)
    assert.match(readFileSync(`/proc/${watchdog}/cmdline`, 'utf8'), /^\/bin\/sh\0/)
    for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'])
      process.kill(watchdog, signal)
    await kill(run)
  })

  test('ends a command that has dropped its environment, by its process id', async (t) => {
    const command = ['env', '-i', '/bin/sh', '-c', 'echo; exec sleep 300']
    await kill(startRun(t, (await startFence(t)).url, GRACE, command))
  })

  test('is not defeated by a descriptor that Node has opened to read certificates', async (t) => {
    const file = path.join(await temporaryFolder(t), 'ca.pem')
    writeFileSync(file, `${rootCertificates.join('\n')}\n`.repeat(5))
    const { url } = await startFence(t)
    const command = 'echo $(readlink /proc/$$/fd/[1-9]?); sleep 300'
    const run = startRun(t, url, GRACE, command, { NODE_EXTRA_CA_CERTS: file })
    assert.doesNotMatch(await run.firstLine(), /socket:|ca\.pem/)
    await kill(run)
  })

  test('sends SIGTERM if Node has been uninstalled meanwhile', async (t) => {
    const node = path.join(await temporaryFolder(t), 'node')
    copyFileSync(process.execPath, node)
    const launcher = ['sh', '-c', 'shift; exec "$0" "$@"', node]
    // A build of Node with shared libraries looks for them beside its own folder.
    const env = { LD_LIBRARY_PATH: path.join(process.execPath, '../../lib') }
    const run = startRun(t, (await startFence(t)).url, GRACE, 'echo; sleep 300', env, launcher)
    await run.firstLine()
    rmSync(node)
    await kill(run)
  })
})
