/**
 * Finds the store on a sidecar's volume. The first build of 0.1.0 kept it in the root, and later
 * releases keep it in the folder `fencing-proxy`, so a volume may have both.
 *
 * The store in the root is merged into the one in the folder while both are locked. Then a symbolic
 * link replaces it, so that a process that still looks there cannot start without marks. After a
 * crash before that step, the next start merges again. Everything here blocks.
 */
import {
  existsSync,
  readlinkSync,
  lstatSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
} from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { codeOf } from '../../../base/errors.ts'
import {
  INSTALLED_DATA,
  STORE_FILE,
  SUB_PATH,
  VOLUME_ROOT_VARIABLE,
} from '../../../config/volume.ts'
import { checkpoint, closeComplete } from '../../sqlite/complete.ts'
import {
  AUXILIARY_SUFFIXES,
  draftOf,
  fsyncPath,
  giveTo,
  nameDraft,
  openErrorOf,
  openFile,
  readEarlierRuns,
  type FirstChange,
  type OpenedFile,
  type Opener,
} from '../../sqlite/file.ts'
import { forEarlierStore, isCopyError, StoreFileError } from '../../sqlite/file-errors.ts'
import { isLoss } from '../../sqlite/offline.ts'
import { mergeStores } from './merge.ts'
import { DiskError, LockedError, StoreError } from '../../../core/store/store.ts'

export interface StoreLocation {
  /** The store to use. */
  readonly path: string
  /** The root of its volume, which may hold a store to merge. */
  readonly root?: string
  /**
   * Whether the data directory is the folder `fencing-proxy` in the root. If so, a merge also moves
   * the history there.
   */
  readonly movesHistory?: boolean
  readonly warning?: string
}

/** The store, relative to the root of its volume. */
const NESTED = join(SUB_PATH, STORE_FILE)

/**
 * Determines which store to use for the configured `path`. Changes nothing. Throws a `StoreError`.
 */
export function locateStore(path: string): StoreLocation {
  const folder = dirname(resolve(path))
  const hasDefaultName = basename(path) === STORE_FILE
  const root = process.env[VOLUME_ROOT_VARIABLE] ?? ''
  if (root !== '') {
    const own = join(root, SUB_PATH)
    if (!existsSync(own)) {
      throw new StoreError(
        `${VOLUME_ROOT_VARIABLE} is ${root}, which has no folder ${SUB_PATH}; mount the whole store volume there, or remove the variable`,
      )
    }
    // A sandboxed runtime may give two mounts of one folder different device numbers.
    if (hasDefaultName && (folder === INSTALLED_DATA || isSameFile(folder, own))) {
      return { path, root, movesHistory: true }
    }
    if (!hasDefaultName || !isSameFile(folder, root)) {
      const warning = `${VOLUME_ROOT_VARIABLE} has no effect, because the store ${path} is not ${join(root, NESTED)}`
      return { path, warning }
    }
  }
  const nested = join(folder, NESTED)
  if (!hasDefaultName || !hasStore(nested)) return { path }
  if (root !== '' || basename(folder) === basename(INSTALLED_DATA) || isSameFile(path, nested)) {
    return { path: nested, root: folder }
  }
  // In a folder such as /var/lib, the other store may belong to another proxy.
  const warning = `the store ${nested} is not used; if it has marks of the same API, set ${VOLUME_ROOT_VARIABLE}=${folder} to merge the two`
  return { path, warning }
}

/** Like `openFile`, but first merges the store in the root of the volume, if there is one. */
export function openLocated(
  location: StoreLocation,
  create: boolean,
  opener?: Opener,
  first?: FirstChange,
): OpenedFile {
  const { path, root } = location
  const former = openFormer(location)
  if (root === undefined || former === undefined) {
    return withWarning(openFile(path, create, opener, first), location.warning)
  }
  let opened: OpenedFile | undefined
  try {
    opened = openFile(path, true, opener, first)
    if (opened.created) giveTo(former.path, opened.path)
    const marks = mergeStores(opened.db, former.db)
    checkpoint(opened.db)
    if (location.movesHistory === true) moveHistory(root)
    // This removes the `-wal`, and keeps the lock.
    former.db.pragma('journal_mode = DELETE')
    replaceWithLink(join(root, STORE_FILE))
    const warning = `merged the earlier store ${former.path} into ${path} (marks added or raised: ${marks})`
    const earlier = readEarlierRuns(opened.db)
    return withWarning({ ...opened, created: false, earlier }, warning)
  } catch (error) {
    if (opened !== undefined) closeComplete(opened.db)
    throw openErrorOf(error, path)
  } finally {
    former.db.close()
  }
}

/** Opens and locks the store in the root. Returns undefined if there is nothing to merge. */
export function openFormer({ path, root }: StoreLocation): OpenedFile | undefined {
  if (root === undefined) return undefined
  const former = join(root, STORE_FILE)
  try {
    // Unlike `existsSync`, this throws if the root cannot be read.
    const found = lstatSync(former, { throwIfNoEntry: false })
    if (found === undefined && !hasStore(former)) return undefined
    if (found?.isSymbolicLink() === true && readlinkSync(former) === NESTED) return undefined
    return isSameFile(former, path) ? undefined : openFile(former, false)
  } catch (error) {
    if (error instanceof StoreFileError && error.problem === 'foreign') return undefined
    const cause = openErrorOf(error, former)
    // Do not throw a `StoreFileError`, or a restore would replace the intact store at `path`.
    const lead = `an earlier store has to be merged into ${path}, but`
    const why = {
      ...cause.explanation,
      ...(isLoss(cause) && forEarlierStore(former, isCopyError(cause) ? {} : cause.explanation)),
      ...(isCopyError(cause) && { cases: [] }),
      fact: `${lead} ${cause.explanation.fact}`,
      oneLine: [`${lead} `, ...(cause.explanation.oneLine ?? [cause.message])],
    }
    if (cause instanceof LockedError) throw new LockedError(why)
    throw cause instanceof DiskError ? new DiskError(why) : new StoreError(why)
  }
}

/**
 * Moves the history out of the root, unless the folder has one. The main file comes last, so a
 * crash loses nothing.
 */
function moveHistory(root: string): void {
  const [from, to] = [join(root, 'history.db'), join(root, SUB_PATH, 'history.db')]
  if (!existsSync(from) || existsSync(to)) return
  for (const suffix of [...AUXILIARY_SUFFIXES, '']) {
    if (existsSync(from + suffix)) renameSync(from + suffix, to + suffix)
  }
}

/**
 * Replaces the merged store in the root with a symbolic link, and keeps its file under another
 * name.
 */
function replaceWithLink(former: string): void {
  const aside = `${former}.merged`
  rmSync(aside, { force: true })
  nameDraft(former, aside)
  const link = draftOf(former)
  try {
    symlinkSync(NESTED, link)
    renameSync(link, former)
  } catch (error) {
    if (!['EPERM', 'ENOTSUP', 'ENOSYS'].includes(codeOf(error) ?? '')) throw error
    rmSync(former, { force: true }) // The file system has no symbolic links.
  }
  fsyncPath(dirname(former))
}

function withWarning(opened: OpenedFile, warning: string | undefined): OpenedFile {
  if (warning === undefined) return opened
  return {
    ...opened,
    warning: opened.warning === undefined ? warning : `${opened.warning}; ${warning}`,
  }
}

/** A `-wal` without a main file counts as a store, because it may hold marks. */
function hasStore(path: string): boolean {
  return existsSync(path) || existsSync(`${path}-wal`)
}

function isSameFile(a: string, b: string): boolean {
  if (!existsSync(a) || !existsSync(b)) return false
  const [first, second] = [statSync(a, { bigint: true }), statSync(b, { bigint: true })]
  return first.dev === second.dev && first.ino === second.ino
}
