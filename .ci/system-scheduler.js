/**
 * Runs the files of the system tier side by side. `node --test` sorts files by name, and runs a fixed number at a time.
 * That does not suit this tier: some files compute for minutes, and most wait for servers that have timeouts. So this
 * starts the long files first, and more than one file for each core only while a core is idle.
 */
import { spawn } from 'node:child_process'
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, statSync } from 'node:fs'
import { availableParallelism, cpus } from 'node:os'
import path from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { stripVTControlCharacters } from 'node:util'
import { isSlow } from './files.js'

const LOGS = 'build/logs'
/** A test starts several servers, which may all get busy at once. */
const MAX_PER_CORE = 2
const SAMPLE_MS = 500
/** A job that takes longer hangs, even on a busy machine. */
const TIMEOUT_MS = 30 * 60_000

let cpuSecondsTaken = 0

/** Runs each `{ file, name, command }`, and prints its result and the totals. Returns whether all have passed. */
export async function runJobs(jobs) {
  const size = ({ file }) => statSync(file).size
  const ordered = jobs.toSorted((a, b) => isSlow(b.file) - isSlow(a.file) || size(b) - size(a))
  const totals = { tests: 0, pass: 0, fail: 0, cancelled: 0, skipped: 0 }
  const failed = []
  await schedule(ordered, (result) => {
    report(result, totals)
    if (result.error !== undefined) failed.push(result)
  })
  // CI may keep only the end of the output.
  for (const { name, output } of failed) console.log(`\nAgain, the output of ${name}:\n${output}`)
  for (const [name, count] of Object.entries(totals)) console.log(`ℹ ${name} ${count}`)
  for (const { name } of failed) console.log(`✖ ${name}`)
  return failed.length === 0
}

async function schedule(jobs, onResult) {
  const cores = availableParallelism()
  const running = new Set()
  for (const job of jobs) {
    while (running.size >= cores) {
      const idle = await Promise.race([idleCores(), ...running])
      if (idle > 0.4 && running.size < MAX_PER_CORE * cores) break
    }
    const ended = run(job).then((result) => {
      running.delete(ended)
      onResult(result)
    })
    running.add(ended)
  }
  await Promise.all(running)
}

async function idleCores() {
  const idleMs = () => cpus().reduce((sum, { times }) => sum + times.idle, 0)
  const before = idleMs()
  await delay(SAMPLE_MS)
  return (idleMs() - before) / SAMPLE_MS
}

async function run({ name, command: [program, ...args] }) {
  // A file can be read while the job runs. And a pipe would stay open if the job left a process behind.
  mkdirSync(LOGS, { recursive: true })
  const log = path.join(LOGS, `${name.replace(/[^\w.]+/g, '-')}.log`)
  const fd = openSync(log, 'w')
  const began = performance.now()
  const child = spawn(program, args, { stdio: ['ignore', fd, fd] })
  closeSync(fd)
  const timer = setTimeout(() => child.kill('SIGKILL'), TIMEOUT_MS)
  const error = await new Promise((resolve) => {
    child.on('error', ({ message }) => resolve(message))
    child.on('exit', (code, signal) => {
      if (child.killed) resolve('timed out')
      else resolve(code === 0 ? undefined : (signal ?? `exit code ${code}`))
    })
  })
  clearTimeout(timer)
  const seconds = Math.round((performance.now() - began) / 1000)
  return { name, error, output: readFileSync(log, 'utf8'), seconds, cpuSeconds: takeCpuSeconds() }
}

/**
 * The CPU time of the child processes that have ended since the last call, with that of their own children.
 * If two jobs end in the same instant, the first gets the time of both. Undefined without Linux's `/proc`.
 */
function takeCpuSeconds() {
  if (!existsSync('/proc/self/stat')) return undefined
  // The fields `cutime` and `cstime`, in hundredths of a second.
  const [user, system] = readFileSync('/proc/self/stat', 'utf8')
    .split(') ')
    .at(-1)
    .split(' ')
    .slice(13)
  const before = cpuSecondsTaken
  cpuSecondsTaken = (Number(user) + Number(system)) / 100
  return cpuSecondsTaken - before
}

/** Prints all output of a failure, and of a success only what it skipped. Adds its counts to `totals`. */
function report({ name, error, output, seconds, cpuSeconds }, totals) {
  const times = `${seconds} s${cpuSeconds === undefined ? '' : `, CPU ${cpuSeconds.toFixed(1)} s`}`
  const text = stripVTControlCharacters(output)
  for (const [, total, count] of text.matchAll(/^ℹ (\w+) (\d+)$/gm)) {
    if (total in totals) totals[total] += Number(count)
  }
  if (error === undefined) {
    console.log(`✔ ${name} (${times})`)
    for (const line of text.match(/^.*\dms\) # .*$/gm) ?? []) console.log(`    ${line.trim()}`)
  } else {
    console.log(`✖ ${name} (${times}): ${error}\n${output.replace(/^(?=.)/gm, '    ')}`)
  }
}
