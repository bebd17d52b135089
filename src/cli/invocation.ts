/** Reconstructs the command line of `serve`, so that advice can print it. Pure. */
import { resolve } from 'node:path'
import type { Invocation } from '../admin/queries/launch.ts'
import { fileOf, type Flags } from '../config/sources.ts'

type Env = Readonly<Record<string, string | undefined>>

/** Whether `npm start` launched this process, as is usual in a checkout. */
export function isNpmStart(env: Env): boolean {
  return env['npm_lifecycle_event'] === 'start'
}

export function serveCommand(env: Env): string[] {
  return isNpmStart(env) ? ['npm', 'start', '--'] : ['fencing-proxy', 'serve']
}

/**
 * The result may repeat the value of a flag, because no flag takes a credential. It omits the
 * values of environment variables, which may contain one.
 */
export function invocationOf(
  flags: Flags & { readonly config?: string | undefined },
  env: Env,
): Invocation {
  const { scope, declare, ...others } = flags
  const words = Object.entries(others).flatMap(([name, value]) => {
    if (name === 'observe' || value === undefined || value === false) return []
    return value === true ? `--${name}` : [`--${name}`, value]
  })
  const file = fileOf({ file: flags.config, env })
  return {
    serve: [...serveCommand(env), ...words],
    file: file === undefined ? undefined : resolve(file),
    given:
      givenBy('--scope', scope, 'FENCING_PROXY_SCOPE', env) ??
      givenBy('--declare', declare, 'FENCING_PROXY_DECLARE', env),
  }
}

function givenBy(
  flag: '--scope' | '--declare',
  patterns: readonly string[] | undefined,
  variable: string,
  env: Env,
): Invocation['given'] {
  if (env[variable] !== undefined) return { flag, variable }
  return patterns && { flag }
}
