/** `fencing-proxy serve`: runs the proxy until a signal or a failure, and reloads its configuration on request. */
import { tuneV8 } from '../../base/v8.ts'
import { ListenError, takeInheritedSockets } from '../../http/net/sockets.ts'
import { StartError } from '../../server/errors.ts'
import { serve, type Running } from '../../server/serve.ts'
import { ConfigFile } from '../config-file.ts'
import type { Host } from '../host.ts'
import { invocationOf } from '../invocation.ts'
import { openLog } from '../log.ts'
import { loadSettings, reportConfigErrors, type SettingFlags } from '../settings.ts'

export async function runServe(host: Host, flags: SettingFlags): Promise<void> {
  const { hooks, exit } = host
  let isReloadDue = false as boolean
  hooks.reload = () => (isReloadDue = true)
  const loaded = loadSettings(flags)
  if (!loaded.ok) {
    reportConfigErrors(host, loaded.errors)
    return
  }

  const file = new ConfigFile(flags, loaded.config)
  let proxy: Running
  try {
    const starting: Promise<Running> = serve(
      loaded.config,
      { log: (level) => openLog(host, level) },
      takeInheritedSockets(process.env, process.pid),
      async () => file.reload(await starting),
      invocationOf(flags, process.env),
    )
    proxy = await starting
  } catch (error) {
    if (!(error instanceof StartError || error instanceof ListenError)) throw error
    return exit('failed', error.message)
  }
  tuneV8()
  hooks.halt = () => proxy.halt()
  hooks.reload = () => void file.reload(proxy)
  if (isReloadDue) hooks.reload()
  void file.watch(proxy)

  const failure = await Promise.race([host.stopSignal, proxy.died])
  if (failure instanceof Error) return exit('failed', failure.message)
  const end = await Promise.race([proxy.close(), proxy.died])
  if (end instanceof Error) return exit('failed', end.message)
  return end.clean ? exit('clean') : exit('failed', end.why)
}
