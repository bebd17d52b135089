import { execFileSync } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import path from 'node:path'
import { temporaryFolder, type Lifetime } from '../../support/harness.ts'
import { releasedCli, type Release } from '../../support/releases.ts'

/** What `store schema` of a release prints. */
export async function releasedSchema(
  t: Lifetime,
  release: Release,
  schema: string,
  ...args: string[]
): Promise<string> {
  const config = path.join(await temporaryFolder(t), 'config.json')
  const settings = {
    store: { type: 'postgres', url: 'postgres://127.0.0.1:1/none', schema },
    upstream: { url: 'http://127.0.0.1:1' },
    fence: { settle: '1s' },
    routes: [{ path: '/{a}' }],
  }
  await writeFile(config, JSON.stringify(settings))
  const command = [await releasedCli(release), 'store', 'schema', `--config=${config}`, ...args]
  return execFileSync(process.execPath, command).toString()
}
