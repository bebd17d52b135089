import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import type { TestContext } from 'node:test'
import { until } from '../../support/harness.ts'
import { PATH } from './recipe.ts'

interface Daemon {
  stop(): Promise<void>
}

interface Circumstances {
  readonly uid?: number
  readonly gid?: number
  readonly cwd?: string
  readonly env?: NodeJS.ProcessEnv
  readonly stopSignal?: NodeJS.Signals
}

/** Starts a server, and waits until it is ready. It stops when the test ends. */
export async function startDaemon(
  t: TestContext,
  command: string,
  args: readonly string[],
  isReady: () => Promise<boolean>,
  { cwd = '/', env, stopSignal = 'SIGKILL', ...identity }: Circumstances = {},
): Promise<Daemon> {
  const child = spawn(command, args, {
    ...identity,
    cwd,
    env: { ...env, PATH },
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  const exit = once(child, 'exit')
  const stop = async () => {
    child.kill(stopSignal)
    await exit
  }
  t.after(stop)
  let said = ''
  child.stdout.on('data', (chunk: Buffer) => (said += chunk.toString()))
  child.stderr.on('data', (chunk: Buffer) => (said += chunk.toString()))
  const isReadyOrDead = () => {
    assert.equal(child.exitCode, null, `${command} has ended: ${said}`)
    return isReady()
  }
  await until(isReadyOrDead, `${command} is ready`, 120_000)
  return { stop }
}
