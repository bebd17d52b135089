/** Tells ports that speak HTTP/1 from others. The proxy reads nothing else, and no TLS. Pure. */
import type { Container, Port } from '../model/pod.ts'

export interface Speaking {
  readonly container: Container
  readonly port: Port
  /** The name that the port had before any injection; empty if it had none. */
  readonly originalName: string
}

/** A word of the port's name begins like this. SQL servers have more names than can be listed. */
const OTHER_PROTOCOL =
  /sql|(^|-)(https|http2|h2c|grpc|tls|ssl|tcp|udp|redis|memcache|mongo|postgres|cassandra|cql|amqp|mqtt|stomp|kafka|nats|ldap|smtp|imap|pop3|ftp|sftp|ssh|dns|nfs|rpc|ajp|jmx|jdwp|epmd|transport|gossip|memberlist|raft|peer)/

/** What usually listens here speaks TLS, or is a database or a broker. */
const OTHER_NUMBERS = [
  ...[22, 25, 53, 389, 443, 636, 1433, 1521, 2181, 3306, 5432, 5672],
  ...[6379, 8443, 9042, 9092, 9443, 11211, 26379, 27017],
]

/** Ports that only report. Whoever asks for a fence means another one. */
const REPORTS =
  /(^|-)(metrics|prometheus|health|healthz|healthcheck|probes?|liveness|readiness)(-|$)/

const APIS = /(^|-)(http|api|rest|web|www)(-|$)/

/** What speaks against HTTP/1 on this port, such as "an HTTPS probe"; undefined if nothing does. */
export function findObstacle(one: Speaking): string | undefined {
  const obstacle = findProbe(one)
  if (obstacle !== undefined || probesOf(one).includes('HTTP')) return obstacle
  if (OTHER_PROTOCOL.test(one.originalName)) return 'the name of another protocol'
  if (APIS.test(one.originalName)) return undefined
  return OTHER_NUMBERS.includes(one.port.containerPort)
    ? 'the usual number of another protocol'
    : undefined
}

/** A probe that speaks something else. It leaves no doubt, whereas a name or a number does. */
export function findProbe(one: Speaking): string | undefined {
  const other = probesOf(one).find((protocol) => protocol !== 'HTTP')
  return other === undefined ? undefined : `${other === 'gRPC' ? 'a' : 'an'} ${other} probe`
}

/**
 * The one port that can be meant without `app-port`; undefined if there is a doubt. Among several it
 * is plainly an API, and all others speak something else or only report.
 */
export function findApi<T extends Speaking>(ports: readonly T[]): T | undefined {
  if (ports.length === 1) return ports[0]
  const [api, ...more] = ports.filter(
    (one) => findObstacle(one) === undefined && !REPORTS.test(one.originalName),
  )
  if (api === undefined || more.length > 0) return undefined
  // `https-admin` beside `http-control` may be the API itself. `https` beside `http` is its twin.
  const twin = api.originalName.replace(/^http(?!s)/, 'https')
  if (ports.some(({ originalName: name }) => name.startsWith('https-') && name !== twin)) {
    return undefined
  }
  return APIS.test(api.originalName) || probesOf(api).includes('HTTP') ? api : undefined
}

/** Other ports of the container that may lead to the same API, such as its HTTPS port. */
export function findBypassPorts({ container, port }: Speaking): Port[] {
  return (container.ports ?? []).filter(
    ({ name, containerPort, protocol }) =>
      containerPort !== port.containerPort &&
      (protocol ?? 'TCP') === 'TCP' &&
      /(^|-)(https?|http2|h2c|grpc)(-|$)/.test(name ?? '') &&
      !REPORTS.test(name ?? ''),
  )
}

function probesOf({ container, port }: Speaking): ('HTTP' | 'HTTPS' | 'gRPC')[] {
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
