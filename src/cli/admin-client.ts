/** A client for the admin socket of a running proxy. */
import { lstatSync } from 'node:fs'
import { request, type IncomingMessage } from 'node:http'
import { join, relative, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { SOCKET } from '../admin/listeners.ts'
import type { Problem } from '../admin/views.ts'
import { codeOf } from '../base/errors.ts'
import type { DataFolder } from '../config/config.ts'

/** Nothing was done. `message` tells an operator why, and what to do. */
export class CommandError extends Error {
  override readonly name = 'CommandError'
  /** The command itself was wrong. */
  readonly isUsage: boolean

  constructor(message: string, isUsage = false) {
    super(message)
    this.isUsage = isUsage
  }
}

/** No proxy listens on the socket. */
export class NotRunningError extends CommandError {}

/** The proxy has refused a request. */
export class RefusedError extends CommandError {
  readonly status: number

  constructor({ title, detail, status }: Problem) {
    super(`${title}. ${detail}`, status === 400)
    this.status = status
  }
}

export interface AdminRequest {
  readonly method?: 'POST'
  readonly path: string
  readonly body?: object
  /** How long the proxy may stay silent. */
  readonly timeoutMs?: number
}

const TIMEOUT_MS = 10_000

export class AdminClient {
  /** Candidates. The first that exists is used. */
  readonly #folders: readonly DataFolder[]

  constructor(folders: readonly DataFolder[]) {
    this.#folders = folders
  }

  /** Resolves to one of the types in src/admin/views.ts. Rejects with a `CommandError`. */
  async ask(options: AdminRequest): Promise<unknown> {
    const response = await this.open(options)
    const json = await text(response).catch((error: unknown) => {
      throw new CommandError(`the proxy aborted its response (${reasonOf(error)}); it may have stopped. Try again`) // prettier-ignore
    })
    return JSON.parse(json)
  }

  /** Resolves to the response stream. Rejects with a `CommandError`. */
  async open(options: AdminRequest): Promise<IncomingMessage> {
    const { method = 'GET', path, body, timeoutMs = TIMEOUT_MS } = options
    const folder = this.#folders.find(({ path }) => exists(path)) ?? this.#folders[0]
    const socket = resolve(folder?.path ?? '', SOCKET)
    const sent = body === undefined ? undefined : JSON.stringify(body)
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const headers = sent === undefined ? {} : { 'Content-Type': 'application/json' }
      const req = request(
        { socketPath: shortened(socket), method, path, headers, agent: false },
        resolve,
      )
      req.setTimeout(timeoutMs, () => req.destroy(new TimeoutError()))
      req.on('error', reject)
      req.end(sent)
    }).catch((error: unknown) => {
      const isAbsent = ['ENOENT', 'ECONNREFUSED'].includes(codeOf(error) ?? '')
      const message = this.#explain(error, socket, timeoutMs)
      throw isAbsent ? new NotRunningError(message) : new CommandError(message)
    })
    if (response.statusCode === 200) return response
    throw new RefusedError(await problemIn(response))
  }

  #explain(error: unknown, socket: string, timeoutMs: number): string {
    const code = error instanceof Error && 'code' in error ? error.code : undefined
    switch (code) {
      case 'ENOENT':
      case 'ENOTDIR':
        return `no proxy runs here: there is no ${this.#tried()}. Start it, or name its data directory: --data DIR, or --config FILE`
      case 'ECONNREFUSED':
        return `the proxy does not run: nobody listens on ${socket}, which a killed proxy left behind. Start it again`
      case 'EACCES':
      case 'EPERM':
        return `this user may not open ${socket}. Run the command as the user of the proxy${ownerOf(socket)}, or as root`
      case 'ECONNRESET':
      case 'EPIPE':
        return 'the proxy closed the connection without a response; it is stopping, or has just stopped'
      default:
        return error instanceof TimeoutError
          ? `the proxy has not responded for ${timeoutMs / 1000} s. It may be overloaded, or its disk may hang: see its log, and /metrics on its admin port`
          : `${socket} cannot be used: ${reasonOf(error)}`
    }
  }

  #tried(): string {
    return this.#folders
      .map(({ path, from }) => `${join(resolve(path), SOCKET)} (${from})`)
      .join(', and no ')
  }
}

/** The kernel limits the length of socket paths. */
function shortened(path: string): string {
  const short = relative(process.cwd(), path)
  return short.length < path.length ? join('.', short) : path
}

class TimeoutError extends Error {}

function exists(path: string): boolean {
  try {
    return lstatSync(path, { throwIfNoEntry: false }) !== undefined
  } catch {
    // It may exist, but this user cannot check.
    return true
  }
}

/** A sudo hint, if the directory's owner can be read. */
function ownerOf(socket: string): string {
  try {
    return ` (sudo -u '#${lstatSync(join(socket, '..')).uid}' …)`
  } catch {
    return ''
  }
}

async function problemIn(response: IncomingMessage): Promise<Problem> {
  const status = response.statusCode ?? 0
  const body = await text(response).catch(() => '')
  try {
    const { title, detail } = JSON.parse(body) as Partial<Problem>
    if (typeof title === 'string' && typeof detail === 'string') return { title, detail, status }
  } catch {
    // Not from the proxy, or cut short.
  }
  return { title: `The proxy responded with ${status}`, detail: 'See its log.', status }
}

export function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error)
}
