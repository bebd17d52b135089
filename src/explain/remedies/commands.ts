/**
 * Builds the commands and settings that remedies print. They fit the way in which the proxy was
 * started (`Launch`).
 */
import type { Suggestion } from '../findings/finding.ts'
import type { Launch, RoutesGiven } from '../views.ts'
import { shellWords } from '../../base/command.ts'
import { quoted } from '../../base/shell.ts'
import { readable } from '../words.ts'
import type { Advice } from './advice.ts'

type Patterns = Pick<RoutesGiven, 'flag' | 'patterns'>

/**
 * The command that starts the proxy as before, but with the patterns in `routes`. Without `routes`,
 * the proxy takes its routes from the file.
 */
export function serveCommand(launch: Launch, routes: Patterns | undefined): string {
  const { serve, given } = launch
  const line = (flags: readonly string[]) =>
    shellWords([...serve, ...flags, ...(launch.observe ? ['--observe'] : [])])
  const flags = routes?.patterns.flatMap((pattern) => [routes.flag, pattern]) ?? []
  if (given?.variable === undefined) return line(flags)
  // Unset the variable, because it cannot be combined with a file's routes or the other flag.
  if (routes?.flag !== given.flag) return `unset ${given.variable}; ${line(flags)}`
  return `${given.variable}=${quoted(routes.patterns.join(','))} ${line([])}`
}

/** The `run` command for a job that holds `scope`, with a lease or with a token of its own. */
export function runCommand({ run }: Launch, scope: string, hasLeases: boolean): string {
  const token = hasLeases ? '' : ' --token TOKEN'
  return `${shellWords([...run, '--scope', scope])}${token} -- COMMAND {url}`
}

/** Completes "make the worker send …". */
export function nameHeaders({ tokenHeader }: Launch, name: string): string {
  return `the headers "Fencing-Token-Scope: ${readable(name)}" and "${tokenHeader}: TOKEN"`
}

export const RESTART = 'restart the proxy like this, in the same directory and environment'

export interface RouteChange {
  /** The words before the verb, such as "If so,". */
  readonly lead: string
  /** What the user must know before the change. */
  readonly caution?: string
  readonly why?: string | undefined
  /** Where the new routes go in the list. With `all`, they replace the routes that fence. */
  readonly place: 'start' | 'end' | 'all'
  readonly routes: readonly Suggestion[]
}

const NEW_FILE = 'fencing-routes.yaml'

/** The steps that change the proxy's routes. */
export function adviseChange(change: RouteChange, launch: Launch | undefined): Advice[] {
  const { lead, why, place, routes } = change
  const caution = cautionOf(change)
  const added = routes.map(({ route }) => route)
  if (launch === undefined) return [editFile(change, 'the configuration file')]
  const { file, given } = launch
  const edited = fileWithRoutes(launch)
  if (edited !== undefined) return [editFile(change, edited)]

  const combine = <T>(old: readonly T[], fresh: readonly T[]) =>
    ({ start: [...fresh, ...old], end: [...old, ...fresh], all: fresh })[place]
  const patterns = routes.flatMap(({ pattern }) => pattern ?? [])
  if (patterns.length === routes.length && given?.flag !== '--declare') {
    const all = combine(given?.patterns ?? [], patterns)
    const command = serveCommand(launch, { flag: '--scope', patterns: all })
    return [{ text: `${lead} ${RESTART}. ${caution}`.trim(), why, command }]
  }

  const lines = combine(given?.routes ?? [], added).map((route) => `  - ${route}`)
  const serve = file === undefined ? [...launch.serve, '--config', NEW_FILE] : launch.serve
  const restart = serveCommand({ ...launch, serve }, undefined)
  const save =
    file === undefined
      ? `save this as ${NEW_FILE} in the proxy's directory`
      : `put this in ${readable(file, 200)}, which has no routes yet`
  return [
    { text: `${lead} ${save}. ${caution}`.trim(), why, command: ['routes:', ...lines].join('\n') },
    { text: `With that file, ${RESTART}.`, command: restart, isNextStep: true },
  ]
}

/** The name of the configuration file, if the routes come from it. */
export function fileWithRoutes(launch: Launch | undefined): string | undefined {
  if (launch?.file === undefined || launch.given !== undefined || !launch.hasRoutes)
    return undefined
  return readable(launch.file, 200)
}

function editFile(change: RouteChange, file: string): Advice {
  const { lead, why, place, routes } = change
  const asJson = file.endsWith('.json') ? ' This is YAML, so convert it to JSON.' : ''
  const edit =
    place === 'all'
      ? `replace the routes in ${file} with this, but keep those with mode: pass before it, and any settle and settleAfter. Then restart the proxy`
      : `add this at the ${place} of routes in ${file}, and reload`
  return {
    text: `${lead} ${edit}.${asJson} ${cautionOf(change)}`.trim(),
    why,
    command: routes.map(({ route }) => `- ${route}`).join('\n'),
  }
}

/** Adds a caution if a route has a `settle`, because that was chosen for the writes of another. */
function cautionOf({ caution = '', routes }: RouteChange): string {
  if (!routes.some(({ route }) => route.includes(', settle: '))) return caution
  return `${caution} Check that the settle below, which is copied from your routes, fits these writes.`.trim()
}
