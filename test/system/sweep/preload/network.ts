/** Intercepts `listen`, connections, name lookups, and the requests to a shared store. */
import dns from 'node:dns'
import http2 from 'node:http2'
import net from 'node:net'
import type { Duplex } from 'node:stream'
import type { Plan } from '../plan.ts'
import { normalizePath } from './files.ts'
import { failCallback, gatePromise, systemError, wrap, type Gate } from './gate.ts'

interface Address {
  readonly port?: number | string
  readonly path?: string
}

/** The address for which `connect` is running. Node begins a lookup inside that call. */
let connectingTo = 'no connection'

export function interceptNetwork(gate: Gate, plan: Plan): void {
  interceptListen(gate, plan)
  interceptConnect(gate, plan)
  interceptLookups(gate)
  interceptPostgres(gate, plan)
  interceptEtcd(gate)
}

function interceptListen(gate: Gate, plan: Plan): void {
  wrap(net.Server.prototype, 'listen', (server, args, proceed) => {
    const fail = () => process.nextTick(() => server.emit('error', systemError('EADDRINUSE')))
    gate({ kind: 'listen', name: addressIn(args, plan), proceed, fail })
    return server
  })
}

function interceptConnect(gate: Gate, plan: Plan): void {
  wrap(net.Socket.prototype, 'connect', (socket, args, original) => {
    // While this is set, the socket queues what is written to it.
    Object.assign(socket, { connecting: true })
    const name = addressIn(args, plan)
    const proceed = () => {
      connectingTo = name
      // `connect` would revive a socket that the program has given up.
      if (!socket.destroyed) original()
      connectingTo = 'no connection'
    }
    const fail = () => process.nextTick(() => socket.destroy(systemError('ECONNREFUSED')))
    gate({ kind: 'connect', name, proceed, fail })
    return socket
  })
}

/** `net.connect` passes its arguments on as one array. */
function addressIn(args: readonly unknown[], plan: Plan): string {
  const [first] = args.flat()
  const { port, path } = (typeof first === 'object' ? first : { port: first }) as Address
  if (typeof path === 'string') return normalizePath(path, plan)
  return plan.ports[Number(port)] ?? 'another port'
}

function interceptLookups(gate: Gate): void {
  wrap(dns, 'lookup', (_, args, proceed) => {
    const host = String(args[0])
    const name = `${host} for ${connectingTo}`
    // Node also calls this for an address, but then asks nobody.
    if (net.isIP(host) !== 0) proceed()
    else gate({ kind: 'lookup', name, proceed, fail: () => failCallback(args, 'EAI_AGAIN') })
  })
  wrap(dns.promises, 'lookup', (_, [name], original) =>
    gatePromise(gate, { kind: 'lookup', name: String(name) }, original, 'EAI_AGAIN'),
  )
}

/**
 * Bytes for the API are not held. That would be a network that delivers a write after `settle`,
 * which the guarantee excludes.
 */
function interceptPostgres(gate: Gate, plan: Plan): void {
  const isStore = (socket: net.Socket) => plan.ports[socket.remotePort ?? 0] === 'store'
  interceptWrites(gate, net.Socket.prototype, 'to PostgreSQL', isStore)
}

/** HTTP/2 writes to its socket in native code, so this intercepts its streams. */
function interceptEtcd(gate: Gate): void {
  wrap(http2, 'connect', (_, __, connect) => {
    const session = connect() as http2.ClientHttp2Session
    wrap(session, 'request', (_, __, request) => {
      const stream = request() as http2.ClientHttp2Stream
      interceptWrites(gate, stream, 'to etcd', () => true)
      return stream
    })
    return session
  })
}

/**
 * A stream has one write in progress at most, so later bytes wait behind those that are held. The
 * requests to a store are only numbered, because the timing decides their order.
 */
function interceptWrites<S extends Duplex>(
  gate: Gate,
  owner: S,
  name: string,
  applies: (stream: S) => boolean,
): void {
  for (const key of ['_write', '_writev']) {
    wrap(owner, key, (stream, args, original) => {
      const proceed = () => {
        if (!stream.destroyed) original()
      }
      if (!applies(stream)) original()
      else gate({ kind: 'send', name, proceed, fail: () => failCallback(args, 'ECONNRESET') })
    })
  }
}
