/** `fencing-proxy init`: prints a configuration for an API description. */
import { loadConfig } from '../../config/config.ts'
import { draftRoutes } from '../../tools/openapi/draft.ts'
import { loadDescription } from '../description.ts'
import type { Host } from '../host.ts'
import { draftYaml } from '../output/draft.ts'
import { sanitize } from '../output/sanitize.ts'
import { reportConfigErrors } from '../settings.ts'

export interface InitFlags {
  readonly openapi: string
  readonly upstream: string
  readonly basePath?: string
}

export async function runInit(
  host: Host,
  { openapi, upstream, basePath }: InitFlags,
): Promise<void> {
  host.exitOnSignal()
  const description = await loadDescription(host, openapi, basePath)
  if (description === undefined) return
  if (description.operations.some(({ bases }) => bases.length > 1)) {
    host.say(
      'the description has several base paths, and each gets its own routes; --base-path chooses one',
    )
  }
  const draft = draftRoutes(description.operations)
  for (const write of draft.omitted) host.say(`no path pattern can express ${sanitize(write)}`)
  if (draft.routes.length === 0) {
    host.fail(
      'usage',
      `${openapi} has no write to fence. If a GET writes, list it in the methods of a route.`,
    )
    return
  }
  const text = draftYaml(description.title, upstream, draft)
  const loaded = loadConfig({ file: 'the draft', text, env: {}, flags: { upstream } })
  if (loaded.ok) process.stdout.write(text)
  else reportConfigErrors(host, loaded.errors)
}
