import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Command } from 'commander'
import type { Explanation } from '../../base/explanation.ts'
import { formatToken, highest, parseToken, type Token } from '../../model/token.ts'
import { STOP_PROXIES, THEN_ITS_STEPS } from '../../model/stop-advice.ts'
import type { Config } from '../../config/config.ts'
import { crashSettleMs } from '../../config/settle.ts'
import { reset } from '../../stores/reset.ts'
import { giveTo } from '../../stores/sqlite/file.ts'
import { isByHand } from '../../core/store/metadata.ts'
import type { Store } from '../../core/store/store.ts'
import type { History } from '../../evidence/history/history.ts'
import { openHistory } from '../../evidence/history/open.ts'
import { DATA_HELP, type DataDirFlags } from '../data-dir.ts'
import type { ExplainingHost } from '../host.ts'
import { runReported, withInstalledData, withStore } from '../local-store.ts'
import { loadStoreSettings } from '../settings.ts'
import { userOf } from '../user.ts'
import { CommandError } from '../admin-client.ts'

interface Flags extends DataDirFlags {
  readonly yes?: true
}

const HELP = `
Reset a mark only if the lock service never issued it. If the service has begun to
count again, a reset lets stale owners write, so begin a new generation instead.

Example, after a client has sent a timestamp as its token:
  1. Correct that client, and stop all proxies that use the store. Keep them from
     restarting until the last step (under systemd, stop fencing-proxy.socket).
  2. Take a fresh token from the lock service, such as 43.
  3. fencing-proxy reset /jobs/17 43 --yes
  4. Start the proxies.`

export function addResetCommand(program: Command, host: ExplainingHost): void {
  program
    .command('reset')
    .description('lower a mark that a wrong token has raised, while all proxies are stopped')
    .argument('<scope>', 'exactly as `scopes` lists it')
    .argument('<token>', 'the new mark: a fresh token from the lock service')
    .option('--yes', 'confirm that no stale owner has this token or a higher one')
    .option('--data <directory>', DATA_HELP)
    .option('--config <file>', 'the configuration of the proxy')
    .addHelpText('after', HELP)
    .action((scope: string, token: string, flags: Flags) =>
      runReported(host, () => runReset(host, scope, token, flags)),
    )
}

async function runReset(
  host: ExplainingHost,
  scope: string,
  text: string,
  flags: Flags,
): Promise<void> {
  const to = parseToken(text)
  if (to === undefined)
    throw new CommandError('the token must be N or G.N, such as 43. Nothing was changed', true)
  if (flags.yes !== true) throw new CommandError(askToConfirm(scope, text), true)
  const loaded = loadStoreSettings(host, flags.config, flags.data)
  if (loaded === undefined) return
  const config = withInstalledData(loaded, flags.data)
  const from = await withStore(config.store, host.say, (store) =>
    resetAndRecord(host, config, store, scope, to),
  )
  const change = from === to ? 'already' : `now; it was ${formatToken(from)}`
  host.say({
    fact: `the mark of ${scope} is ${formatToken(to)} ${change}`,
    notes: [
      `If ${text} was not a fresh token from the lock service, stale owners can write until a newer one has.`,
      'Set token.max to refuse wrong tokens.',
    ],
    steps: [{ text: 'Start the proxies again.' }],
  })
}

function askToConfirm(scope: string, token: string): Explanation {
  return {
    fact: `this lets every token from ${token} on write to ${scope} again. Nothing was changed`,
    cases: [
      {
        condition: 'Only if the lock service never issued the mark',
        steps: [
          {
            text: 'Take the token freshly from the lock service: with an older one, stale owners can write again.',
          },
          STOP_PROXIES,
          { text: `Repeat this command with that token and --yes, ${THEN_ITS_STEPS}.` },
        ],
      },
      {
        condition: 'Otherwise',
        steps: [
          {
            text: 'Begin a new generation instead. If the lock service has begun to count again, stale owners have higher tokens. See "Generations" in the manual.',
          },
        ],
      },
    ],
  }
}

async function resetAndRecord(
  host: ExplainingHost,
  config: Config,
  store: Store,
  scope: string,
  to: Token,
): Promise<Token> {
  const file = join(config.data, 'history.db')
  const isNew = !existsSync(file)
  const history = openHistory({
    folder: config.data,
    ...config.history,
    warned: host.say,
  })
  try {
    const by = userOf(process.env)
    const request = {
      scope,
      to,
      by,
      lastGrant: await lastGrantIn(history, scope),
      areLeasesOn: config.leases !== undefined,
      settleMs: crashSettleMs(config),
    }
    const from = await reset(store, request, host.say)
    // An interrupted reset may have changed the mark, and left no entry.
    if (from !== to || isByHand((await store.read(scope))?.raisedBy))
      history.note({ event: 'reset_by_hand', scope, token: to, mark: from, by })
    return from
  } finally {
    await history.close()
    if (isNew && existsSync(file)) giveTo(config.data, file)
  }
}

async function lastGrantIn(history: History, scope: string): Promise<Token | undefined> {
  const grants = await history.find({ scope, events: ['lease_granted'], limit: 100 })
  return highest(...grants.map(({ token = '' }) => parseToken(token)))
}
