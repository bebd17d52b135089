/**
 * Who sent a request, for the log and for the names of lease holders.
 *
 * A proxy in front of this one appends the address of its client to `X-Forwarded-For` or to `Forwarded`
 * (RFC 7239). So both are read from their end, for as long as the one who speaks is trusted. Everything
 * before that may be invented.
 *
 * Most proxies append to one of the two fields, and pass the other on as the client sent it. If either
 * was believed alone, a client could choose its address in the field that its proxy ignores. So if both
 * are there, only what both say is believed. A client can then make its address unknown, but never
 * take another's.
 */
import type { IncomingMessage } from 'node:http'
import { BlockList, SocketAddress, isIP, type Socket } from 'node:net'
import type { Client } from '../base/sender.ts'
import { isTls } from './net/drop.ts'
import { traceIdOf } from './trace.ts'

/** The other end of a connection. */
interface Peer {
  readonly address: string
  readonly identity: string | undefined
}

/** The setting `trustedProxies`, compiled. */
interface Trust {
  readonly source: readonly string[]
  /** Undefined if there are none: checking an empty list would cost more than all else here. */
  readonly networks: BlockList | undefined
  readonly sockets: boolean
}

export class Clients {
  readonly #trustedProxies: () => readonly string[]
  readonly #peers = new WeakMap<Socket, Peer>()
  #compiled: Trust | undefined

  /** `trustedProxies` are IP addresses and networks; `unix:` stands for every client of a Unix socket. */
  constructor(trustedProxies: () => readonly string[]) {
    this.#trustedProxies = trustedProxies
  }

  get #trust(): Trust {
    const source = this.#trustedProxies()
    if (this.#compiled?.source !== source) {
      const addresses = source.filter((proxy) => proxy !== UNIX)
      const networks = addresses.length === 0 ? undefined : listOf(addresses)
      this.#compiled = { source, networks, sockets: source.includes(UNIX) }
    }
    return this.#compiled
  }

  /**
   * Remembers who is at the other end of a connection. Has to be called while the connection is open,
   * because Node forgets the certificate when it closes.
   */
  meet(socket: Socket): Peer {
    let peer = this.#peers.get(socket)
    if (peer === undefined) {
      const address = peerAddress(socket)
      peer = { address: plainAddress(address) ?? address, identity: identityOf(socket) }
      this.#peers.set(socket, peer)
    }
    return peer
  }

  /** Takes time that grows with the length of the header, so call it only for what is really logged. */
  of(req: IncomingMessage): Client {
    return {
      remote: this.#addressOf(req),
      client: this.meet(req.socket).identity,
      traceId: traceIdOf(req),
    }
  }

  /**
   * What to call a client that holds a lease. `name` is the name that it gave itself. A certificate's
   * identity stands before that, so that nobody can take another's name.
   */
  holder(req: IncomingMessage, name?: string): string {
    const { address, identity } = this.meet(req.socket)
    const remote = this.#addressOf(req)
    if (identity === undefined) return name ?? remote
    // Behind a proxy, the certificate is the proxy's.
    const own = name ?? (remote === address ? undefined : remote)
    return own === undefined ? identity : shortened(`${identity} (${own})`)
  }

  #addressOf({ socket, headers }: IncomingMessage): string {
    let { address } = this.meet(socket)
    if (!this.#trusts(address)) return address
    const chains = [
      chainIn(headers['x-forwarded-for'], addressIn),
      chainIn(headers.forwarded, forwardedFor),
    ].filter((chain) => chain.length > 0)
    for (let hop = 0; this.#trusts(address); hop++) {
      const [said, ...others] = chains.map((chain) => chain[hop])
      if (said === undefined || others.some((other) => other !== said)) break
      address = said
    }
    return address
  }

  #trusts(address: string): boolean {
    if (isIP(address) === 0) return address === UNIX && this.#trust.sockets
    return this.#trust.networks?.check(address, familyOf(address)) === true
  }
}

function listOf(proxies: readonly string[]): BlockList {
  const list = new BlockList()
  for (const proxy of proxies) {
    const [address = '', bits] = proxy.split('/')
    if (bits === undefined) list.addAddress(address, familyOf(address))
    else list.addSubnet(address, Number(bits), familyOf(address))
  }
  return list
}

const UNIX = 'unix:'

/**
 * The address at the other end of a connection. It is `unix:` for a Unix socket, as nginx says it, and
 * not `unknown`: a backend that trusts Unix sockets can then believe what stands before it. A socket that
 * takes both families shows 127.0.0.1 as ::ffff:127.0.0.1, which many backends do not know.
 */
export function peerAddress({ remoteAddress, localAddress, destroyed }: Socket): string {
  if (remoteAddress !== undefined) return remoteAddress.replace(/^::ffff:(?=.*\.)/, '')
  // A TCP connection that its client has reset has no remote address either, but still a local one.
  return localAddress === undefined && !destroyed ? UNIX : 'unknown'
}

/**
 * Who the client is by its certificate: its SPIFFE ID, else its common name, else its first DNS name. Else it
 * is the certificate's fingerprint, because a client without an identity could take any name as a lease holder.
 * Undefined if it showed no certificate that was verified.
 */
function identityOf(socket: Socket): string | undefined {
  if (!isTls(socket) || !socket.authorized) return undefined
  const { subject, subjectaltname = '', fingerprint256 } = socket.getPeerCertificate()
  // Node escapes a comma within a name, so no name can pass for two.
  const alternatives = subjectaltname.split(', ')
  const spiffe = alternatives.find((name) => name.startsWith('URI:spiffe://'))
  const dns = alternatives.find((name) => name.startsWith('DNS:'))
  // There may be several common names, though the types do not say so.
  const [common] = [subject.CN].flat()
  const names = [spiffe?.slice('URI:'.length), common, dns?.slice('DNS:'.length)].map(visible)
  return shortened(names.find((name) => name.trim() !== '') ?? fingerprint256)
}

/** The name without characters that nobody sees, or that change how others look. */
function visible(name = ''): string {
  return name.replace(/[\p{C}\p{Z}]/gu, ' ')
}

const MAX_NAME = 256

function shortened(name: string): string {
  const characters = Array.from(name)
  return characters.length > MAX_NAME ? `${characters.slice(0, MAX_NAME - 1).join('')}…` : name
}

/** No real chain of proxies is longer. */
const MAX_HOPS = 32

/** Whom the proxies name in a field, from the last proxy on. `undefined` stands for one that names nobody. */
function chainIn(
  header: string | string[] = '',
  read: (item: string) => string | undefined,
): (string | undefined)[] {
  const items = header.toString().split(',').slice(-MAX_HOPS).reverse()
  return header === '' ? [] : items.map((item) => read(item.trim()))
}

/** What an element of `Forwarded` says about the client. Undefined if anything in it is malformed. */
function forwardedFor(element: string): string | undefined {
  const pairs = [...element.matchAll(FORWARDED_PAIR)]
  // A comma in a quoted host also ends an element here. Then its last part lacks a quotation mark, and
  // nothing of it is believed.
  if (pairs.map(([pair]) => pair).join('') !== element) return undefined
  const [client, ...more] = pairs.filter(([, name]) => name?.toLowerCase() === 'for')
  return more.length > 0 ? undefined : addressIn(client?.[2] ?? client?.[3] ?? '')
}

const FORWARDED_PAIR = /(?:^|;)[ \t]*([\w-]+)=(?:"([^"\\]*)"|([^\s";\\]+))[ \t]*(?=;|$)/gy

/**
 * The address in `192.0.2.1`, `192.0.2.1:4711`, `2001:db8::1` or `[2001:db8::1]:4711`. Undefined for
 * anything else, such as `unknown` or `_hidden`.
 */
function addressIn(node: string): string | undefined {
  const [, ipv6, ipv4] =
    /^(?:\[([^\]]+)\]|([0-9.]+))(?::(?:[0-9]{1,5}|_[\w.-]+))?$/.exec(node) ?? []
  return node === UNIX ? node : plainAddress(ipv6 ?? ipv4 ?? node)
}

/** An IP address in its one plain spelling: IPv4 as such, and IPv6 as short as possible, without a zone. */
function plainAddress(address: string): string | undefined {
  if (isIP(address) === 0) return undefined
  const plain = new SocketAddress({ address, family: familyOf(address) }).address
  return plain.replace(/^::ffff:(?=.*\.)/, '')
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return isIP(address) === 4 ? 'ipv4' : 'ipv6'
}
