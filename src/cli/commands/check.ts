/** `fencing-proxy check`: prints the effective configuration, or the scope of each path. */
import { checkWarnings, explainPaths, hasPassword, yamlOf } from '../output/check.ts'
import type { Host } from '../host.ts'
import { loadSettings, reportConfigErrors, type SettingFlags } from '../settings.ts'

export async function runCheck(
  host: Host,
  paths: readonly string[],
  flags: SettingFlags,
): Promise<void> {
  host.exitOnSignal()
  const loaded = loadSettings(flags)
  if (!loaded.ok) {
    reportConfigErrors(host, loaded.errors)
    return
  }
  for (const warning of await checkWarnings(loaded.config)) host.say(warning)
  if (paths.length === 0) {
    process.stdout.write(yamlOf(loaded.settings))
    if (hasPassword(loaded.config)) host.say(PASSWORD_HIDDEN)
  } else for (const line of explainPaths(loaded.config, paths)) process.stdout.write(`${line}\n`)
}

const PASSWORD_HIDDEN =
  'the password in store.url is printed as ***. Keep it in a file instead, and name that in store.passwordFile'
