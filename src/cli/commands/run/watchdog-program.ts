/**
 * Ends the command if `run` dies. `run` writes its id and the command's process id to the watchdog's
 * standard input, and the kernel closes that pipe when `run` ends for any reason. Usually a shell
 * waits for the pipe to close, and then starts this program with the same input, and with its own
 * process id as the last argument. See `watchdog.ts`.
 *
 * An upgrade can replace this file while that shell waits. If this program then does not understand
 * its input, it must fail, so that the shell ends the command's process group.
 */
import { text } from 'node:stream/consumers'
import { Processes } from '../../../tools/run/processes.ts'

const [graceMs, watchdogPid = process.pid] = process.argv.slice(2)

// A service manager may signal all processes of a job.
for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2']) {
  process.on(signal, () => undefined)
}
process.stdout.write('ready')
void text(process.stdin).then((input) => {
  const [runId = '', pid] = input.trim().split(' ')
  // Processes are found by searching their environment for the id, so an empty id would match all
  // of them.
  if (!/^[\da-f-]{36}$/.test(runId))
    throw new Error('Only "fencing-proxy run" starts this program.')
  const commandPid = pid === undefined ? undefined : Number(pid)
  return new Processes(runId, commandPid, Number(watchdogPid)).end(Number(graceMs))
})
