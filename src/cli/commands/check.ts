/** `fencing-proxy check`: prints the effective configuration, or the scope of each path. */
import { checkWarnings, explainPaths, hasPassword, yamlOf } from '../output/check.ts'
import { sanitize } from '../output/sanitize.ts'
import type { Host } from '../host.ts'
import { loadSettings, reportConfigErrors, type SettingFlags } from '../settings.ts'
import type { CoverageFlags } from './check-openapi.ts'

export interface CheckFlags extends SettingFlags, CoverageFlags {
  readonly openapi?: string
}

export async function runCheck(
  host: Host,
  paths: readonly string[],
  flags: CheckFlags,
): Promise<void> {
  host.exitOnSignal()
  const { openapi, basePath, json } = flags
  if (openapi === undefined && (basePath ?? json) !== undefined) {
    host.fail('usage', '--json and --base-path need --openapi')
    return
  }
  if (openapi !== undefined && paths.length > 0) {
    host.fail('usage', 'give either paths or --openapi')
    return
  }
  const loaded = loadSettings(flags)
  if (!loaded.ok) {
    reportConfigErrors(host, loaded.errors, flags.config)
    return
  }
  for (const warning of await checkWarnings(loaded.config)) host.say(sanitize(warning))
  if (openapi !== undefined) {
    const { checkDescription } = await import('./check-openapi.ts')
    await checkDescription(host, loaded.config, openapi, flags)
  } else if (paths.length === 0) {
    process.stdout.write(yamlOf(loaded.settings))
    if (hasPassword(loaded.config)) host.say(PASSWORD_HIDDEN)
    if (loaded.hasPossibleSecrets) host.say(OTHERS_HIDDEN)
  } else for (const line of explainPaths(loaded.config, paths)) process.stdout.write(`${line}\n`)
}

const OTHERS_HIDDEN =
  'values that may be secrets are printed as ***. The path of a key, certificate or password is printed only if the file or its first folder exists, such as /run or /etc'

const PASSWORD_HIDDEN =
  'the password in store.url is printed as ***. Keep it in a file instead, and name that in store.passwordFile'
