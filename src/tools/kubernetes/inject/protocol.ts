/**
 * Detects which ports serve plain HTTP/1, the only protocol that an injected sidecar supports.
 * Pure.
 */
import { programOf, type Container, type Port } from '../model/pod.ts'

export interface Candidate {
  readonly container: Container
  readonly port: Port
  /** The name that the port had before any injection; empty if it had none. */
  readonly originalName: string
}

/**
 * Matches port names that suggest another protocol, at the start of a segment. `sql` matches
 * anywhere, because SQL servers have too many names to list.
 */
const OTHER_PROTOCOL =
  /sql|(^|-)(https|http2|h2c|grpc|tls|ssl|tcp|udp|redis|memcache|mongo|postgres|cassandra|cql|amqp|mqtt|stomp|kafka|nats|ldap|smtp|imap|pop3|ftp|sftp|ssh|dns|nfs|rpc|ajp|jmx|jdwp|epmd|transport|gossip|memberlist|raft|peer)/

/** Well-known ports of TLS services, databases, brokers and other protocols. */
const OTHER_NUMBERS = [
  22, 25, 53, 389, 443, 636, 1433, 1521, 2181, 3306, 5432, 5672, 6379, 8443, 9042, 9092, 9443,
  11211, 26379, 27017,
]

/** Metrics and health ports, which are not candidates for fencing. */
const MONITORING =
  /(^|-)(metrics|prometheus|health|healthz|healthcheck|probes?|liveness|readiness)(-|$)/

export function namesMonitoring(name: string): boolean {
  return (
    MONITORING.test(name) ||
    /metric|exporter|telemetry|(^|-)(prom|stats|monitoring)(-|$)/.test(name)
  )
}

/** Matches the names of ports to which clients usually connect. */
const FRONT = /http|api|rest|web|www|proxy|tls|ssl/

/**
 * Whether the port belongs to a database, a broker or the like, and so carries no HTTP, not even
 * inside TLS.
 */
export function carriesNoHttp({ name, containerPort }: Port): boolean {
  if (FRONT.test(name ?? '') || /h2c|rpc|tcp|ajp/.test(name ?? '') || containerPort % 1000 === 443)
    return false
  return OTHER_PROTOCOL.test(name ?? '') || OTHER_NUMBERS.includes(containerPort)
}

/**
 * Whether the container is an exporter of metrics, by its name, its image or the names of all its
 * ports.
 */
export function isMonitor(container: Container): boolean {
  const ports = container.ports ?? []
  if (ports.some(({ name }) => FRONT.test(name ?? '') && !namesMonitoring(name ?? ''))) return false
  return (
    [container.name, programOf(container)].some((name) => /exporter|metrics/.test(name)) ||
    (ports.length > 0 && ports.every(({ name }) => namesMonitoring(name ?? '')))
  )
}

const APIS = /(^|-)(http|api|rest|web|www)(-|$)/

/**
 * Evidence that the port is not plain HTTP/1, such as "an HTTPS probe"; undefined if there is none.
 */
export function findObstacle(one: Candidate): string | undefined {
  const obstacle = findProbe(one)
  if (obstacle !== undefined || probesOf(one).includes('HTTP')) return obstacle
  if (OTHER_PROTOCOL.test(one.originalName)) return 'the name of another protocol'
  if (APIS.test(one.originalName)) return undefined
  return OTHER_NUMBERS.includes(one.port.containerPort)
    ? 'the usual number of another protocol'
    : undefined
}

/** Finds a probe with another protocol. Unlike a port's name or number, that is conclusive. */
export function findProbe(one: Candidate): string | undefined {
  const other = probesOf(one).find((protocol) => protocol !== 'HTTP')
  return other === undefined ? undefined : `${other === 'gRPC' ? 'a' : 'an'} ${other} probe`
}

/**
 * Infers the API's port when `app-port` is not set; undefined if that is ambiguous. Of several
 * ports, exactly one must look like an API. The others must use another protocol, or serve metrics
 * or health checks.
 */
export function findApi<T extends Candidate>(ports: readonly T[]): T | undefined {
  if (ports.length === 1) return ports[0]
  const [api, ...more] = ports.filter(
    (one) => findObstacle(one) === undefined && !MONITORING.test(one.originalName),
  )
  if (api === undefined || more.length > 0) return undefined
  // A port `https-admin` beside `http-control` may be the real API, so that is ambiguous. A port
  // `https` beside `http` is only the same API over TLS.
  const twin = api.originalName.replace(/^http(?!s)/, 'https')
  if (ports.some(({ originalName: name }) => name.startsWith('https-') && name !== twin)) {
    return undefined
  }
  return APIS.test(api.originalName) || probesOf(api).includes('HTTP') ? api : undefined
}

/** Other ports of the container that may lead to the same API, such as its HTTPS port. */
export function findBypassPorts({ container, port }: Candidate): Port[] {
  return (container.ports ?? []).filter(
    ({ name, containerPort, protocol }) =>
      containerPort !== port.containerPort &&
      (protocol ?? 'TCP') === 'TCP' &&
      /(^|-)(https?|http2|h2c|grpc)(-|$)/.test(name ?? '') &&
      !MONITORING.test(name ?? ''),
  )
}

function probesOf({ container, port }: Candidate): ('HTTP' | 'HTTPS' | 'gRPC')[] {
  const { livenessProbe, readinessProbe, startupProbe } = container
  const isThis = (reference: string | number) =>
    reference === port.containerPort || reference === port.name
  return [livenessProbe, readinessProbe, startupProbe].flatMap((probe) => {
    const { grpc, httpGet } = probe ?? {}
    if (grpc && isThis(grpc.port)) return ['gRPC']
    if (httpGet && isThis(httpGet.port)) return [httpGet.scheme === 'HTTPS' ? 'HTTPS' : 'HTTP']
    return []
  })
}
