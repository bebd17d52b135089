import { once } from 'node:events'
import { chmodSync, lstatSync, unlinkSync, writeFileSync } from 'node:fs'
import { connect, type ListenOptions, type Server } from 'node:net'
import { dirname } from 'node:path'
import { formatAddress, type Address, type SocketPath } from '../../base/address.ts'
import { codeOf } from '../../base/errors.ts'
import { sqliteDriver } from '../../base/sqlite-driver.ts'

/** The server cannot listen there. `message` tells an operator why, and what to do. */
export class ListenError extends Error {
  override readonly name = 'ListenError'
}

/**
 * A socket that systemd listens on, and that this process was started with. It outlives the process:
 * connections that come during a restart wait in the kernel for the next one.
 */
export interface InheritedSocket {
  readonly fd: number
  /** `FileDescriptorName=` of the socket unit. The default is the name of the unit. */
  readonly name: string
}

/** Lets a server listen. If `isPrivate`, only this user can open its Unix socket. Rejects with a `ListenError`. */
export async function listen(
  server: Server,
  place: Address | SocketPath | InheritedSocket,
  isPrivate = false,
): Promise<void> {
  try {
    if ('path' in place) await listenOnPath(server, place.path, isPrivate)
    else if ('fd' in place) await begin(server, { fd: place.fd, backlog: LONGEST_BACKLOG })
    else await begin(server, { host: bindable(place.host), port: place.port })
  } catch (error) {
    if (!(error instanceof Error) || error instanceof ListenError) throw error
    const name = 'fd' in place ? `the socket ${place.name} from systemd` : formatAddress(place)
    throw new ListenError(`${name} ${reasonOf(error, place)}`)
  }
  // From now on, an error means that one connection could not be accepted.
  server.on('error', () => undefined)
}

/**
 * Makes `::` mean every address of the machine, IPv4 and IPv6. Without a host, Node takes `::`, or 0.0.0.0
 * where the kernel has no IPv6.
 */
export function bindable(host: string): string {
  return host === '::' ? '' : host
}

/** Where a server listens: `host:port`, or `unix:/path`. Only `unix:` if systemd made the socket. */
export function addressOf(server: Server): string {
  const place = server.address()
  if (typeof place !== 'object') return formatAddress({ path: place })
  return place === null ? 'unix:' : formatAddress({ host: place.address, port: place.port })
}

/**
 * Takes the sockets that systemd has handed over out of the environment, as sd_listen_fds(3) does. Node
 * has made them close-on-exec.
 *
 * @throws ListenError if the variables are for this process, but make no sense.
 */
export function takeInheritedSockets(env: NodeJS.ProcessEnv, pid: number): InheritedSocket[] {
  const { LISTEN_PID: recipient, LISTEN_FDS: count, LISTEN_FDNAMES: names } = env
  delete env['LISTEN_PID']
  delete env['LISTEN_FDS']
  delete env['LISTEN_FDNAMES']
  // Meant for a process that started this one.
  if (recipient !== String(pid) || count === undefined) return []
  const sockets = /^[1-9][0-9]{0,3}$/.test(count)
    ? Array.from({ length: Number(count) }, (_, i) => i)
    : []
  const nameOf = names?.split(':') ?? sockets.map(() => 'unknown')
  if (sockets.length === 0 || nameOf.length !== sockets.length) {
    throw new ListenError(
      `LISTEN_FDS=${count} and LISTEN_FDNAMES=${names ?? ''} do not fit together; systemd sets them, so remove what else does`,
    )
  }
  return sockets.map((i) => ({ fd: FIRST_FD + i, name: nameOf[i] ?? '' }))
}

/** SD_LISTEN_FDS_START */
const FIRST_FD = 3

/** The kernel lowers it to net.core.somaxconn. Node's default would be less than what systemd has set. */
const LONGEST_BACKLOG = 0x7fffffff

async function begin(
  server: Server,
  options: ListenOptions | { readonly fd: number; readonly backlog: number },
): Promise<void> {
  const listening = once(server, 'listening')
  server.listen(options)
  await listening
}

/**
 * Listens on a Unix socket, in place of one that a dead process has left behind. Unless `isPrivate`, whoever
 * may enter its folder may connect, as with the sockets of systemd. Node removes the socket when the server
 * closes.
 *
 * Of two processes that find a dead socket at once, the slower one could remove the new one of the other. So
 * only the holder of a lock may look, remove and listen. Node has no locks of files, but SQLite has. The kernel
 * frees them when their process dies. The file stays: to remove it would have the same race.
 */
async function listenOnPath(server: Server, path: string, isPrivate: boolean): Promise<void> {
  // Node would cut a longer path short, and listen somewhere else.
  if (Buffer.byteLength(path) > MAX_PATH) {
    throw new ListenError(
      `${formatAddress({ path })} is longer than the ${MAX_PATH} bytes that the path of a socket may have; choose a shorter one`,
    )
  }
  const beginHere = () =>
    isPrivate
      ? beginPrivately(server, path)
      : begin(server, { path, readableAll: true, writableAll: true })
  try {
    await beginHere()
    return
  } catch {
    // A dead one may be in the way. Whatever else it is, the next attempt tells.
  }
  const Database = await sqliteDriver()
  const lock = `${path}.lock`
  // Whoever could read the file could lock it.
  writeFileSync(lock, '', { flag: 'a', mode: 0o600 })
  const db = new Database(lock, { timeout: 0 })
  try {
    db.exec('BEGIN EXCLUSIVE')
    if (await isDead(path)) unlinkSync(path)
    await beginHere()
  } finally {
    db.close()
  }
}

const MAX_PATH = 107

/** Nobody else can connect, not even in the first moment: the kernel takes the mode from the umask. */
async function beginPrivately(server: Server, path: string): Promise<void> {
  // Other threads may make folders meanwhile, and need the x.
  const before = process.umask(0o077)
  let begun: Promise<void>
  try {
    // This has made the socket when it returns.
    begun = begin(server, { path })
  } finally {
    process.umask(before)
  }
  await begun
  chmodSync(path, 0o600)
}

/** Whether there is a socket that no process listens on. */
async function isDead(path: string): Promise<boolean> {
  const found = lstatSync(path, { throwIfNoEntry: false })
  if (found === undefined) return false
  if (!found.isSocket()) {
    throw new ListenError(
      `${formatAddress({ path })} is there already, and is not a socket; move it away or choose another path`,
    )
  }
  const client = connect(path)
  try {
    await once(client, 'connect')
    return false
  } catch (error) {
    const code = codeOf(error)
    if (code === 'ECONNREFUSED') return true
    // Too many clients are waiting for the process that listens.
    if (code === 'EAGAIN') return false
    throw error
  } finally {
    client.destroy()
  }
}

function reasonOf(error: Error, place: Address | SocketPath | InheritedSocket): string {
  if ('path' in place) return reasonOfPath(error, dirname(place.path))
  const code = codeOf(error)
  if ('fd' in place) {
    return code === 'EINVAL'
      ? 'does not take connections; its unit needs ListenStream= and Accept=no'
      : `cannot be used: ${error.message}`
  }
  switch (code) {
    case 'EADDRINUSE':
      return 'is in use by another process; stop that one or choose another port'
    case 'EACCES':
      return 'may not be used by this user; choose a port above 1023'
    case 'EADDRNOTAVAIL':
    case 'ENOTFOUND':
      return 'is not an address of this machine'
    default:
      return `cannot be listened on: ${error.message}`
  }
}

function reasonOfPath(error: Error, folder: string): string {
  switch (codeOf(error)) {
    case 'EADDRINUSE':
    case 'SQLITE_BUSY':
      return 'is in use by another process; stop that one or choose another path'
    case 'ENOENT':
    case 'ENOTDIR':
      return `cannot be made, because there is no folder ${folder}; make it first`
    case 'EACCES':
    case 'EPERM':
    case 'EROFS':
      return `cannot be made by this user; let it write to the folder ${folder}, and remove what another user has left there`
    default:
      return `cannot be listened on: ${error.message}`
  }
}
