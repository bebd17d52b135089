import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { holdsWithin, type Condition } from '../../support/poll.ts'
import { isStopped } from '../../support/stopped.ts'
import type { TimedEvent, DemoEvent, WorkerName } from './events.ts'

/** Something else happened than the demo claims. */
export class Disproved extends Error {
  override readonly name = 'Disproved'
}

export function claim(holds: boolean, otherwise: string): asserts holds {
  if (!holds) throw new Disproved(otherwise)
}

/** Polls until `condition` holds, so that nothing depends on a delay being long enough. */
export async function until(condition: Condition, what: string): Promise<void> {
  claim(await holdsWithin(WAIT_MS, condition), `waited ${WAIT_MS / 1000} s in vain for ${what}`)
}

const WAIT_MS = 8_000
const CLI = '../../../../dist/cli.js'

const children = new Set<ChildProcess>()
let folder: string | undefined

// This runs however the demo ends: by itself, by a failure, by Ctrl-C, or with `| head`.
process.on('exit', () => {
  // SIGKILL ends paused processes too.
  for (const child of children) child.kill('SIGKILL')
  if (folder !== undefined) rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
})

/** Runs a script with Node, and calls `onLine` for each line that it prints. */
function run(script: string, args: readonly string[], onLine: (line: string) => void) {
  const path = fileURLToPath(new URL(script, import.meta.url))
  const child = spawn(process.execPath, [path, ...args], {
    stdio: ['pipe', 'pipe', 'inherit'],
    // Drop the sidecar's variables in this environment: they are not meant for the demo.
    env: { PATH: process.env['PATH'] },
  })
  children.add(child)
  child.once('exit', () => children.delete(child))
  // Writing to a process that has ended fails. The caller that waits for it reports that.
  child.stdin.on('error', () => undefined)
  createInterface(child.stdout).on('line', onLine)
  return child
}

/** A worker in its own process. */
export interface Worker {
  /** Pauses the whole process, as a frozen machine or a long garbage collection does. */
  pause(): Promise<void>
  resume(): void
  /** Ends the worker's work, so that it writes its result; if it is paused, as soon as it wakes. */
  finishWork(): void
  ended(): Promise<void>
}

export function startWorker(
  name: WorkerName,
  urls: { readonly leases: string; readonly target: string },
  onEvent: (event: TimedEvent) => void,
  report: (event: DemoEvent) => void,
): Worker {
  const child = run('worker.js', [name, urls.leases, urls.target], (line) =>
    onEvent(JSON.parse(line) as TimedEvent),
  )
  let closed = false
  child.once('close', () => (closed = true))
  return {
    async pause() {
      child.kill('SIGSTOP')
      await until(() => isStopped(child.pid ?? 0), `worker ${name} to stop at a SIGSTOP`)
      report({ kind: 'paused', worker: name })
    },
    resume() {
      report({ kind: 'resumed', worker: name })
      child.kill('SIGCONT')
    },
    finishWork: () => void child.stdin.write('done\n'),
    async ended() {
      await until(() => closed, `worker ${name} to end`)
      claim(child.exitCode === 0, `worker ${name} failed`)
    },
  }
}

/** The real sidecar, as a user starts it. */
export interface Sidecar {
  readonly url: string
  /** Its log so far. */
  readonly log: readonly LogLine[]
  /** The job's scope, as the admin port shows it. */
  job(): Promise<{
    readonly mark?: string
    readonly raisedAt?: string
    readonly inFlight?: number
    readonly waiting?: number
  }>
  stop(): Promise<void>
}

export interface LogLine {
  readonly event: string
  readonly [field: string]: unknown
}

export async function startSidecar(
  upstream: string,
  onLog: (line: LogLine) => void,
): Promise<Sidecar> {
  folder ??= mkdtempSync(join(tmpdir(), 'fencing-proxy-demo-'))
  const data = mkdtempSync(join(folder, 'data-'))
  const init = [fileURLToPath(new URL(CLI, import.meta.url)), 'store', 'init', '--data', data]
  const { status, stderr } = spawnSync(process.execPath, init, { env: {}, encoding: 'utf8' })
  claim(status === 0, `the store was not created: ${stderr}`)
  const log: LogLine[] = []
  const args = ['serve', '--upstream', upstream, '--scope', '/jobs/{job:int}/**']
  const places = ['--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0', '--data', data]
  const child = run(CLI, [...args, ...places], (text) => {
    const line = JSON.parse(text) as LogLine
    log.push(line)
    onLog(line)
  })
  let started: LogLine | undefined
  await until(() => {
    claim(child.exitCode === null, 'the sidecar did not start')
    started = log.find(({ event }) => event === 'started')
    return started !== undefined
  }, 'the sidecar to start')
  return {
    url: `http://${String(started?.['data'])}`,
    log,
    async job() {
      const response = await fetch(`http://${String(started?.['admin'])}/scopes/jobs/17`)
      return (await response.json()) as Awaited<ReturnType<Sidecar['job']>>
    },
    async stop() {
      child.kill('SIGTERM')
      await until(() => !children.has(child), 'the sidecar to stop')
      claim(child.exitCode === 0, 'the sidecar did not stop cleanly')
    },
  }
}
