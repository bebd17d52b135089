/** The files of one proxy at several times, from which each test stages its loss. */
import assert from 'node:assert/strict'
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { operate, type Operator, type Options } from '../../support/cli/recovering.ts'
import { temporaryFolder } from '../../stores/folder.ts'
import { disguiseCopy } from '../../support/stores/birth.ts'

const folder = temporaryFolder()

/**
 * `earlier` has the mark 41. `killed` and `stopped` have 42, and only `stopped` has no `-wal`.
 * Whether a command still waits for the crashed run in `stopped` depends on the machine's speed.
 */
type Time = 'earlier' | 'killed' | 'stopped'

export const fileOf = (time: Time, name: string) => join(folder, time, name)

let recorded: Promise<void> | undefined

async function record(t: TestContext): Promise<void> {
  const it = await operate(t)
  it.settings.store = { path: it.store }
  const save = (time: Time) => {
    mkdirSync(join(folder, time))
    for (const name of ['fence.db', 'fence.db-wal'].filter((one) => existsSync(join(it.data, one))))
      cpSync(join(it.data, name), fileOf(time, name))
  }
  await it.start()
  assert.equal(await it.send('41'), 200)
  await it.run(`backup ${join(folder, 'backup.db')}`)
  await it.stop('SIGKILL')
  save('earlier')
  await it.start()
  assert.equal(await it.send('42'), 200)
  await it.stop('SIGKILL')
  save('killed')
  await it.start()
  await it.stop()
  save('stopped')
}

/** Replaces the data directory with that of `time`, as a snapshot of the disk would. */
export function copyStore({ data }: Pick<Operator, 'data'>, time: Time): void {
  rmSync(data, { recursive: true, force: true })
  cpSync(join(folder, time), data, { recursive: true })
  disguiseCopy(join(data, 'fence.db'))
}

/** A stopped proxy with the mark 42, and a backup with the mark 41. */
export async function staged(t: TestContext, options?: Options) {
  await (recorded ??= record(t))
  const it = await operate(t, options)
  copyStore(it, 'stopped')
  const backup = join(it.folder, 'backup.db')
  cpSync(join(folder, 'backup.db'), backup)
  // Commands need the file before the first start writes it.
  writeFileSync(join(it.folder, 'config.json'), JSON.stringify(it.settings))
  return { ...it, backup }
}

export const LOSSES = {
  'lone-wal'(it: Operator) {
    copyStore(it, 'killed')
    rmSync(it.store)
  },
  empty: ({ store }: Operator) => writeFileSync(store, ''),
  damaged: ({ store }: Operator) => writeFileSync(store, 'damaged'),
  'lost-wal'(it: Operator) {
    copyStore(it, 'killed')
    rmSync(`${it.store}-wal`)
  },
  'damaged-wal'(it: Operator) {
    copyStore(it, 'killed')
    writeFileSync(`${it.store}-wal`, readFileSync(`${it.store}-wal`).fill(1, 8, 16))
  },
  mismatched: ({ store }: Operator) => cpSync(fileOf('earlier', 'fence.db-wal'), `${store}-wal`),
}

/** The sidecar's folder is empty, and the store is in the root of its volume. */
export async function inVolumeRoot(t: TestContext, loss: keyof typeof LOSSES) {
  const it = await staged(t, { data: 'volume/fencing-proxy' })
  const root = join(it.folder, 'volume')
  const earlier = { ...it, data: root, store: join(root, 'fence.db') }
  it.env['FENCING_VOLUME_ROOT'] = root
  copyStore(earlier, 'stopped')
  LOSSES[loss](earlier)
  mkdirSync(it.data)
  return { it, earlier, error: it.shows(`earlier-${loss}`, await it.failToStart()) }
}
