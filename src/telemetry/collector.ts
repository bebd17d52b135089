/**
 * Chooses where spans go, from `telemetry.otlp` and OpenTelemetry's variables. The SDK reads its
 * other variables itself. As the specification requires, an empty variable is unset, and an
 * unsupported value gets a warning.
 */

export interface Collector {
  /** The collector as the log shows it: `telemetry.otlp`, or the origin of a variable's URL. */
  readonly otlp: string
  /** Receives the spans. */
  readonly url: string
  readonly protocol: 'http/json' | 'http/protobuf'
}

const PATH = '/v1/traces'

/** Undefined if tracing is off. */
export function collectorOf(
  otlp: string | undefined,
  env: NodeJS.ProcessEnv,
  warn: (message: string) => void,
): Collector | undefined {
  const read = (name: string) => env[`OTEL_${name}`]?.trim() || undefined
  const word = (name: string) => read(name)?.toLowerCase()
  const isListed = (name: string, value: string) =>
    word(name)
      ?.split(/\s*,\s*/)
      .includes(value)

  const disabled = word('SDK_DISABLED') ?? 'false'
  if (disabled === 'true' || isListed('TRACES_EXPORTER', 'none')) return undefined

  const base =
    read('EXPORTER_OTLP_ENDPOINT') ??
    (isListed('TRACES_EXPORTER', 'otlp') ? 'http://localhost:4318' : undefined)
  const url =
    (otlp?.endsWith(PATH) ? otlp : otlp?.concat(PATH)) ??
    read('EXPORTER_OTLP_TRACES_ENDPOINT') ??
    base?.replace(/\/?$/, PATH)
  if (url === undefined) return undefined

  const protocol =
    word('EXPORTER_OTLP_TRACES_PROTOCOL') ?? word('EXPORTER_OTLP_PROTOCOL') ?? 'http/json'
  const errors: string[] = []
  if (!/^https?:\/\//i.test(url) || !URL.canParse(url)) {
    errors.push('the OTEL_EXPORTER_OTLP endpoint must be an http or https URL')
  }
  if (protocol !== 'http/json' && protocol !== 'http/protobuf') {
    errors.push('the OTEL_EXPORTER_OTLP protocol must be http/json or http/protobuf')
  }
  if (isListed('TRACES_EXPORTER', 'otlp') === false) {
    errors.push('OTEL_TRACES_EXPORTER must be otlp or none')
  }
  const effect = otlp === undefined ? 'tracing is off' : 'spans go to telemetry.otlp over HTTP'
  for (const error of errors) warn(`${error}; ${effect}`)
  if (errors.length > 0 && otlp === undefined) return undefined

  if (disabled !== 'false') warn('OTEL_SDK_DISABLED must be true or false; tracing stays on')
  if (isListed('PROPAGATORS', 'tracecontext') === false) {
    warn('OTEL_PROPAGATORS has no effect; the proxy always uses tracecontext')
  }
  return {
    // Log only the origin of a variable's URL, which can contain credentials or a query.
    otlp: otlp ?? new URL(url).origin,
    url,
    protocol: protocol === 'http/protobuf' ? protocol : 'http/json',
  }
}
