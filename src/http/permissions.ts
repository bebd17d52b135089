/** Decides who may own a scope, by the setting `clients`, and who is one of the `operators`. */
import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import type { Clients } from './client.ts'

/** The credentials of a request. They omit the key itself, so replicas can pass them on. */
export interface Credentials {
  /** The SHA-256 of `Fencing-Key`, in base64url. */
  readonly keyDigest?: string | undefined
  /** The identity in a verified client certificate. */
  readonly identity?: string | undefined
}

export function credentialsOf(req: IncomingMessage, clients: Clients): Credentials {
  // Node joins repeated headers with ", ", which no valid key contains.
  const key = req.headers['fencing-key']?.toString()
  return {
    keyDigest: key === undefined ? undefined : hashKey(key),
    identity: clients.peerOf(req.socket).identity,
  }
}

export function hashKey(key: string): string {
  return createHash('sha256').update(key).digest('base64url')
}

/** The digests of the keys in each key file, by its path. */
export type ClientKeys = ReadonlyMap<string, readonly string[]>

interface ClientSettings {
  readonly name: string
  readonly keyFile?: string
  readonly certificate?: string
  /** An operator has none. */
  readonly scopes?: readonly string[]
}

interface Client {
  readonly name: string
  readonly digests: readonly Buffer[]
  readonly certificate: string | undefined
  /** Each ends with a slash, so that it matches whole segments. */
  readonly prefixes: readonly string[]
}

export interface Denial {
  readonly scope: string
  /** For the response and the log. */
  readonly detail: string
}

export class Permissions {
  readonly #clients: readonly Client[]

  constructor(clients: readonly ClientSettings[], keys: ClientKeys) {
    this.#clients = clients.map(({ name, keyFile = '', certificate, scopes = [] }) => ({
      name,
      certificate,
      digests: (keys.get(keyFile) ?? []).map((digest) => Buffer.from(digest)),
      prefixes: scopes.map((prefix) => prefix.normalize('NFC').replace(/\/?$/, '/')),
    }))
  }

  /** Returns the first of `wanted` whose scope the sender may not own, with the reason. */
  check<T extends { readonly scope: string }>(
    credentials: Credentials,
    wanted: readonly T[],
  ): (T & Denial) | undefined {
    const clients = this.#authenticate(credentials)
    const denied = wanted.find(({ scope }) => !clients.some((client) => covers(client, scope)))
    return denied && { ...denied, detail: explain(credentials, clients) }
  }

  /** The name of the entry with this key, or else with this certificate. */
  nameOf({ keyDigest, identity }: Credentials): string | undefined {
    return (this.#authenticate({ keyDigest })[0] ?? this.#authenticate({ identity })[0])?.name
  }

  /**
   * A request can belong to several clients: to one by its key, and to another by its certificate.
   */
  #authenticate({ keyDigest, identity }: Credentials): Client[] {
    const given = keyDigest === undefined ? undefined : Buffer.from(keyDigest)
    return this.#clients.filter(({ certificate, digests }) =>
      certificate === undefined
        ? given !== undefined && digests.some((digest) => timingSafeEqual(digest, given))
        : certificate === identity,
    )
  }
}

function covers({ prefixes }: Client, scope: string): boolean {
  const path = `${scope.normalize('NFC')}/`
  // A scope need not begin with a slash.
  return prefixes.some((prefix) => prefix === '/' || path.startsWith(prefix))
}

function explain({ keyDigest, identity }: Credentials, clients: readonly Client[]): string {
  if (clients.length > 0) {
    const names = clients.map(({ name }) => name).join(' and ')
    return `This scope is not among the scopes of the client ${names}. To allow it, add it to that client in the proxy's setting "clients".`
  }
  if (keyDigest !== undefined) {
    return "No client has this key. Send one line of your client's keyFile, in one Fencing-Key header."
  }
  if (identity !== undefined) {
    return `No client has the certificate ${identity}. Add it in the proxy's setting "clients", or send a key in the Fencing-Key header.`
  }
  return "Only known clients may own a scope. Send your client's key in the Fencing-Key header."
}
