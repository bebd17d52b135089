import { closeSync, constants, existsSync, openSync } from 'node:fs'
import { relative, resolve } from 'node:path'

/** The admin socket's name in the data directory. */
export const SOCKET = 'admin.sock'

/**
 * The kernel's limit for the path of a socket. Some Node versions silently truncate a longer path.
 */
const MAX_BYTES = process.platform === 'linux' ? 107 : 103

const DESCRIPTORS = '/proc/self/fd'

export interface ShortPath {
  readonly path: string
  /** Call once, when `path` is no longer needed. */
  release(): void
}

/**
 * A path to the admin socket that fits the kernel's limit. Throws if there is none, or the
 * directory cannot be opened.
 */
export function shortSocketPath(folder: string, { isAbsolute = false } = {}): ShortPath {
  const absolute = resolve(folder, SOCKET)
  const nearby = `./${relative(process.cwd(), absolute)}`
  // Prefers the shorter path, because this user may be unable to enter the parents of the working
  // directory.
  const isShorter = Buffer.byteLength(nearby) < Buffer.byteLength(absolute)
  const path = isShorter && !isAbsolute ? nearby : absolute
  if (Buffer.byteLength(path) <= MAX_BYTES) return { path, release: () => undefined }
  if (!existsSync(DESCRIPTORS)) {
    throw new Error(
      `the path of a socket may have only ${MAX_BYTES} bytes; change to a directory closer to ${resolve(folder)} first`,
    )
  }
  const descriptor = openSync(folder, constants.O_RDONLY | constants.O_DIRECTORY)
  return { path: `${DESCRIPTORS}/${descriptor}/${SOCKET}`, release: () => closeSync(descriptor) }
}
