import pg from 'pg'
import type { Notice } from '../../core/store/store.ts'
import { decode } from './text.ts'

/** SQL for the channel of the column `session`. Channel names are limited to 63 bytes. */
export const SESSION_CHANNEL = "'fence ' || left(session, 14)"

function channelOf(session: string): string {
  return `fence ${Array.from(session).slice(0, 14).join('')}`
}

/**
 * The notification channels that a store listens on. Each session has its own, so that a takeover
 * wakes only the replicas that it concerns. Revision 0 of the schema notifies only the channel that
 * all replicas share.
 */
export class Channels {
  readonly #shared: string
  /** Our open sessions, by their channel. */
  readonly #sessions = new Map<string, string>()
  #isRevised = false

  constructor(schema: string) {
    this.#shared = schema
  }

  get names(): string[] {
    return this.#isRevised && this.#sessions.size > 0 ? [...this.#sessions.keys()] : [this.#shared]
  }

  /** The SQL that subscribes to exactly these channels. */
  get subscription(): string {
    const listens = this.names.map((name) => `LISTEN ${pg.escapeIdentifier(name)}`)
    return ['UNLISTEN *', ...listens].join('; ')
  }

  /** Notes a commit of `session`. Returns whether the subscription has changed. */
  committed(session: string, revision: number): boolean {
    const channel = channelOf(session)
    if (this.#isRevised === revision > 0 && this.#sessions.has(channel)) return false
    this.#isRevised = revision > 0
    this.#sessions.set(channel, session)
    return true
  }

  ended(session: string): void {
    this.#sessions.delete(channelOf(session))
  }

  /** Whether one of our own commits sent this notification on the shared channel. */
  isEcho({ payload = '' }: pg.Notification): boolean {
    return [...this.#sessions.values()].includes(payload)
  }

  /** Parses a notification. Returns undefined unless it tells one of our sessions about a scope. */
  read({ channel, payload = '' }: pg.Notification): Notice | undefined {
    const session = this.#sessions.get(channel)
    const [, kind, scope] = /^(wanted|released) (.*)$/s.exec(payload) ?? []
    if (session === undefined || scope === undefined) return undefined
    if (kind === 'wanted') return { kind, scope: decode(scope), session: decode(session) }
    return { kind: 'released', scope: decode(scope) }
  }
}
