/**
 * Ends the command if `run` dies. `run` writes the command's process id to the watchdog's standard
 * input, and the kernel closes that pipe when `run` ends for any reason. Usually a shell waits for
 * the pipe to close, and then starts this program as its child, with the command's process id as
 * the last argument. See `watchdog.ts`.
 *
 * An upgrade can replace this file while that shell waits, so the arguments must keep their
 * meaning.
 */
import { text } from 'node:stream/consumers'
import { Processes } from '../../../run/processes.ts'

const [runId = '', graceMs, readByShell] = process.argv.slice(2)
// Processes are found by searching their environment for the id, so an empty id would match all of
// them.
if (!/^[\da-f-]{36}$/.test(runId)) throw new Error('Only "fencing-proxy run" starts this program.')

// A service manager may signal all processes of a job.
for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2']) {
  process.on(signal, () => undefined)
}
process.stdout.write('ready')
const pid = (readByShell ?? '') + (await text(process.stdin))
const watchdogPid = readByShell === undefined ? process.pid : process.ppid
await new Processes(runId, pid === '' ? undefined : Number(pid), watchdogPid).end(Number(graceMs))
