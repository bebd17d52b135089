/** Starts the program of a Pod's container as a process, as a kubelet would. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { INSTALLED_DATA, STORE_FILE } from '../../src/config/volume.ts'
import type { Container } from '../../src/tools/kubernetes/model/pod.ts'
import { CLI } from '../support/built.ts'
import { temporaryFolder } from '../support/folder.ts'
import type { Lifetime } from '../support/lifetime.ts'
import { portOf } from '../support/listen.ts'
import { until } from '../support/poll.ts'
import { createMissingStore } from '../support/new-store.ts'

export interface Surroundings {
  /** The URL that replaces the container's upstream. */
  readonly upstream: string
  /** The `config.yaml` of its ConfigMap. */
  readonly config?: string
  /** The file of another build's command line. */
  readonly cli?: string
  /** The folders of volumes, by their names. Any other volume is empty. */
  readonly volumes?: Readonly<Record<string, string>>
  /** Otherwise the image's data directory first gets an SQLite store, as from `store init`. */
  readonly withoutStore?: boolean
}

/** Only the addresses and the folders differ from the container's. The process ends with `t`. */
export async function spawnContainer(
  t: Lifetime,
  container: Container,
  { upstream, config, cli = CLI, volumes = {}, withoutStore = false }: Surroundings,
) {
  const root = await temporaryFolder(t)
  const mounts = container.volumeMounts ?? []
  for (const { name, mountPath, subPath } of mounts) {
    const folder = path.join(volumes[name] ?? path.join(root, 'volumes', name), subPath ?? '')
    await mkdir(folder, { recursive: true })
    await mkdir(path.dirname(root + mountPath), { recursive: true })
    await symlink(folder, root + mountPath)
  }
  if (config !== undefined) await writeFile(`${root}/etc/fencing-proxy/config.yaml`, config)

  const localize = (value: string) => {
    if (mounts.some(({ mountPath }) => value.startsWith(mountPath))) return root + value
    if (value.startsWith('[::]:')) return '127.0.0.1:0'
    return /^(http|unix):/.test(value) ? upstream : value
  }
  const env: Record<string, string> = {}
  const expand = (text: string) =>
    text.replace(/\$\$|\$\((\w+)\)/g, (found, name?: string) =>
      name === undefined ? '$' : (env[name] ?? found),
    )
  for (const { name, value } of container.env ?? []) env[name] = localize(expand(value ?? ''))
  if ('FENCING_POD_IPS' in env) env['FENCING_POD_IPS'] = '127.0.0.1'
  const args = (container.args ?? []).map((argument) => {
    const [, flag = '', value = ''] = /^(--\w+=)?(.*)$/s.exec(expand(argument)) ?? []
    return flag + localize(value)
  })

  // The image's working directory.
  const cwd = root + INSTALLED_DATA
  await mkdir(cwd, { recursive: true })
  if (!withoutStore) createMissingStore({ path: path.join(cwd, STORE_FILE) })
  const child = spawn(process.execPath, [cli, ...args], {
    cwd,
    env,
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  const ended = once(child, 'close')
  t.after(async () => {
    child.kill('SIGKILL')
    await ended
  })
  return child
}

/** Resolves to the proxy's data port. Rejects with the program's error output if it exits. */
export async function startContainer(
  t: Lifetime,
  container: Container,
  surroundings: Surroundings,
): Promise<number> {
  const child = await spawnContainer(t, container, surroundings)
  let hasEnded = false
  child.on('close', () => (hasEnded = true))
  let stderr = ''
  child.stderr.on('data', (chunk: Buffer) => (stderr += chunk.toString()))
  let address: string | undefined
  createInterface(child.stdout).on('line', (line) => {
    const { event, data } = JSON.parse(line) as { event: string; data: string }
    if (event === 'started') address = data
  })
  await until(() => hasEnded || address !== undefined, 'the container starts', 60_000)
  assert.ok(address, stderr)
  return portOf(address)
}
