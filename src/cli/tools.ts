/** Adds the injector and store commands, and connects them to the standard streams. */
import type { Command } from 'commander'
import { addInjectCommand } from './commands/inject.ts'
import { addPruneCommand } from './commands/prune.ts'
import { addResetCommand } from './commands/reset.ts'
import type { RunningWebhook } from '../tools/kubernetes/webhook.ts'
import { addRestoreCommand, addStoreCommand } from './commands/store.ts'
import type { Place } from '../base/command.ts'
import type { Explanation } from '../base/explanation.ts'
import { tuneV8 } from '../base/v8.ts'
import { version } from '../base/version.ts'
import type { ExplainingHost, Host } from './host.ts'
import { openLog } from './log.ts'
import { showExplanation } from './output/explanation.ts'
import { placeOf } from './place.ts'

export function addToolCommands(program: Command, host: Host): void {
  const { exitOnSignal, fail, say } = host
  addInjectCommand(program, {
    version: version(),
    exitOnSignal,
    stdin: () => process.stdin,
    async finish({ code, output, messages }) {
      for (const chunk of output) {
        // If the write fails, the stream's error handler ends the process.
        if (!process.stdout.write(chunk))
          await new Promise((go) => process.stdout.once('drain', go))
      }
      for (const message of messages) say(message)
      process.exitCode = code
    },
    log: (level) => openLog(host, level),
    serve: (start) => serveInjector(host, start),
  })
  let place: Place = {}
  program.hook('preAction', (_, command) => void (place = placeOf(command.opts())))
  const show = (message: string | Explanation) => showExplanation(message, place)
  const completing: ExplainingHost = {
    ...host,
    say: (message) => say(show(message)),
    fail: (status, message) => fail(status, message && show(message)),
  }
  addStoreCommand(program, completing)
  addRestoreCommand(program, completing)
  addResetCommand(program, completing)
  addPruneCommand(program, completing)
}

async function serveInjector(
  { exit, stopSignal }: Host,
  start: Promise<RunningWebhook>,
): Promise<void> {
  let webhook: RunningWebhook
  try {
    webhook = await start
  } catch (error) {
    const { WebhookStartError } = await import('../tools/kubernetes/webhook.ts')
    if (!(error instanceof WebhookStartError)) throw error
    return exit('failed', error.message)
  }
  tuneV8()
  await stopSignal
  await webhook.close()
  return exit('clean')
}
