/** Complete commands and settings, for a proxy that was started as `Launch` says. */
import type { Advice } from '../diagnosis/advice.ts'
import type { Suggestion } from '../findings/finding.ts'
import type { Launch, RoutesGiven } from '../views.ts'
import { quoted } from '../../base/shell.ts'
import { readable } from '../words.ts'

type Patterns = Pick<RoutesGiven, 'flag' | 'patterns'>

/** Starts the proxy as before, but with these patterns. Without them, the routes come from the file. */
export function serveCommand(launch: Launch, routes: Patterns | undefined): string {
  const { serve, given } = launch
  const line = (flags: readonly string[]) =>
    shellWords([...serve, ...flags, ...(launch.observe ? ['--observe'] : [])])
  const flags = routes?.patterns.flatMap((pattern) => [routes.flag, pattern]) ?? []
  if (given?.variable === undefined) return line(flags)
  // The variable would override the file, and is an error beside the other flag.
  if (routes?.flag !== given.flag) return `unset ${given.variable}; ${line(flags)}`
  return `${given.variable}=${quoted(routes.patterns.join(','))} ${line([])}`
}

/** Starts a job that holds `scope`, with a lease or with a token of its own. */
export function runCommand({ run }: Launch, scope: string, hasLeases: boolean): string {
  const token = hasLeases ? '' : ' --token TOKEN'
  return `${shellWords([...run, '--scope', scope])}${token} -- COMMAND {url}`
}

/** Only the operator can know the generation. */
export function resumeCommand(launch: Launch | undefined): string {
  const words = ['fencing-proxy', 'store', 'resume', ...(launch?.storeFlags ?? [])]
  return `${shellWords(words)} --generation GENERATION`
}

function shellWords(words: readonly string[]): string {
  return words.map((word) => (/^--[a-z-]*$/.test(word) ? word : quoted(word))).join(' ')
}

export const SAME_PLACE = 'Use the same directory and environment as before.'

export interface RouteChange {
  /** The words before the verb, such as "If so,". */
  readonly lead: string
  readonly why: string
  /** `all`: the new routes replace those that fence. */
  readonly place: 'start' | 'end' | 'all'
  readonly routes: readonly Suggestion[]
}

const NEW_FILE = 'fencing-routes.yaml'

/** The steps that give the proxy other routes. An older release does not say how it was started. */
export function adviseChange(change: RouteChange, launch: Launch | undefined): Advice[] {
  const { lead, why, place, routes } = change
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
    return [{ what: `${lead} restart the proxy like this.`, why: `${why} ${SAME_PLACE}`, command }]
  }

  if (given?.replacesFile) return moveIntoFile(launch)

  const lines = combine(given?.routes ?? [], added).map((route) => `  - ${route}`)
  const serve = file === undefined ? [...launch.serve, '--config', NEW_FILE] : launch.serve
  const save =
    file === undefined
      ? `save this as ${NEW_FILE} in the proxy's directory`
      : `put this in ${readable(file, 200)}, which has no routes yet`
  return [
    { what: `${lead} ${save}.`, why, command: ['routes:', ...lines].join('\n') },
    restartWithFile({ ...launch, serve }),
  ]
}

/** If a flag or a variable replaces the routes of the file: the steps that make both apply. */
export function moveIntoFile(launch: Launch | undefined): Advice[] {
  if (launch?.file === undefined || !launch.given?.replacesFile) return []
  const { flag, variable = flag, routes } = launch.given
  return [
    {
      what: `Move what ${variable} says into the file: add this at the end of routes in ${readable(launch.file, 200)}, and keep the others.`,
      why: `${variable} replaces the routes of that file, so they have no effect now. If one has the same path, merge the two. If they name scopes differently, see "Changing scope names" in the manual.`,
      command: routes.map((route) => `- ${route}`).join('\n'),
    },
    restartWithFile(launch),
  ]
}

function restartWithFile(launch: Launch): Advice {
  const command = serveCommand(launch, undefined)
  return {
    what: 'With that file, restart the proxy like this.',
    why: SAME_PLACE,
    command,
    isNextStep: true,
  }
}

/** The file, if the routes come from it. */
export function fileWithRoutes(launch: Launch | undefined): string | undefined {
  if (launch?.file === undefined || launch.given !== undefined || !launch.hasRoutes)
    return undefined
  return readable(launch.file, 200)
}

function editFile({ lead, why, place, routes }: RouteChange, file: string): Advice {
  const edit =
    place === 'all'
      ? `replace the routes in ${file} with this, but keep those with mode: pass before it, and restart the proxy`
      : `add this at the ${place} of routes in ${file}, and reload`
  return {
    what: `${lead} ${edit}.`,
    why: file.endsWith('.json') ? `${why} This is YAML, so convert it to JSON.` : why,
    command: routes.map(({ route }) => `- ${route}`).join('\n'),
  }
}
