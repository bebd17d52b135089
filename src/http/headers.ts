/**
 * The headers of one request, as received. Node's `headers` object joins, drops or overwrites
 * repeated headers, but a proxy has to see each of them.
 *
 * A *twin* is a different name that some servers read as the same header, such as `X_Job` for
 * `X-Job`.
 */
export class RequestHeaders {
  /** Alternating names and values: the shape of `IncomingMessage.rawHeaders`. */
  readonly raw: readonly string[]
  /**
   * The names in lower case, in order. A list, because searching a dozen is cheaper than building a
   * map.
   */
  readonly names: readonly string[]
  /**
   * Names with characters other than letters, digits and hyphens. They are rare, and include all
   * twins.
   */
  readonly #oddNames: readonly string[]
  #connectionOptions: ReadonlySet<string> | undefined

  constructor(raw: readonly string[]) {
    this.raw = raw
    const names = namesOf(raw)
    this.names = names
    this.#oddNames = names.every(isPlainName) ? NONE : names.filter((name) => !isPlainName(name))
  }

  /**
   * Every value of the header `name` (lower case), in order; empty if the request has no such
   * header.
   */
  all(name: string): readonly string[] {
    let at = this.names.indexOf(name)
    if (at === -1) return NONE
    const values = [this.raw[2 * at + 1] as string]
    while ((at = this.names.indexOf(name, at + 1)) !== -1)
      values.push(this.raw[2 * at + 1] as string)
    return values
  }

  has(name: string): boolean {
    return this.names.includes(name)
  }

  /**
   * The name of another header of this request that a CGI, WSGI or Rack upstream cannot tell from
   * `name` (lower case).
   */
  twinOf(name: string): string | undefined {
    if (this.#oddNames.length === 0) return undefined
    const folded = foldName(name)
    return this.#oddNames.find((odd) => odd !== name && foldName(odd) === folded)
  }

  /** Every value of the header `name` (lower case) and of its twins, in order. */
  allWithTwins(name: string): readonly string[] {
    if (this.#oddNames.length === 0) return this.all(name)
    const folded = foldName(name)
    return this.names.flatMap((one, i) =>
      foldName(one) === folded ? (this.raw[2 * i + 1] as string) : [],
    )
  }

  /**
   * The name of a header that some upstream may read as one that frames the message or controls the
   * connection: `Transfer_Encoding`, `Content.Length`, `Host_`. Upstreams differ in how they fold
   * such names, so only letters and digits are compared here.
   */
  get framingTwin(): string | undefined {
    return this.#oddNames.find((odd) => BARE_FRAMING_NAMES.has(bareName(odd)))
  }

  /** Whether a name is empty or has a space. Node's parser refuses every other invalid name. */
  get hasInvalidName(): boolean {
    return this.#oddNames.some((odd) => odd === '' || odd.includes(' '))
  }

  /** The headers that `Connection` lists, in lower case. They are hop-by-hop (RFC 9110, 7.6.1). */
  get connectionOptions(): ReadonlySet<string> {
    return (this.#connectionOptions ??= connectionOptions(this.all('connection')))
  }
}

const NONE: readonly string[] = []

/** The names of a message's headers in lower case, in order. */
export function namesOf(raw: readonly string[]): string[] {
  const names: string[] = []
  for (let i = 0; i + 1 < raw.length; i += 2) names.push((raw[i] as string).toLowerCase())
  return names
}

const PLAIN_NAME = /^[a-z0-9-]+$/

function isPlainName(name: string): boolean {
  return PLAIN_NAME.test(name)
}

/** A name as CGI, WSGI, Rack and PHP spell it: `_` for whatever is neither a letter nor a digit. */
export function foldName(name: string): string {
  return name.toLowerCase().replace(/[^\p{L}\p{N}]/gu, '_')
}

function bareName(name: string): string {
  return foldName(name).replaceAll('_', '')
}

/** The items of a comma-separated header (RFC 9110, 5.6.1), in lower case, without empty ones. */
export function listItems(values: readonly string[]): string[] {
  return values
    .flatMap((value) => value.split(','))
    .map((item) => item.trim().toLowerCase())
    .filter((item) => item !== '')
}

/** Hop-by-hop headers (RFC 9110, 7.6.1), including those for framing. */
const HOP_BY_HOP = new Set([
  'connection',
  'keep-alive',
  'proxy-authenticate',
  'proxy-authentication-info',
  'proxy-authorization',
  'proxy-connection',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
])

/** The bare names of the headers that only this proxy may send to the next hop. */
const BARE_FRAMING_NAMES = new Set(
  [...HOP_BY_HOP, 'content-length', 'expect', 'host', 'http2-settings'].map(bareName),
)

/**
 * The headers to forward, as alternating names and values. Order and repetitions are kept. Omits
 * hop-by-hop headers, those that `Connection` lists, and those for which `drops` returns true.
 * `names` are the lower-case names in `raw`; `drops` is called with these.
 */
export function endToEnd(
  raw: readonly string[],
  names: readonly string[],
  drops: (name: string) => boolean,
): string[] {
  const kept: string[] = []
  let named: string[] | undefined
  for (let i = 0; i < names.length; i++) {
    const name = names[i] as string
    const value = raw[2 * i + 1] as string
    if (name === 'connection' && !USUAL_CONNECTION.has(value)) {
      named = [...(named ?? []), ...listItems([value])]
    }
    if (!HOP_BY_HOP.has(name) && !drops(name)) kept.push(raw[2 * i] as string, value)
  }
  if (named === undefined) return kept
  return kept.filter((_, i) => !named.includes((kept[i - (i % 2)] as string).toLowerCase()))
}

/** The values of `Connection` in nearly every message. They list no further header to remove. */
const USUAL_CONNECTION = new Set(['keep-alive', 'Keep-Alive', 'close'])
const NO_OPTIONS: ReadonlySet<string> = new Set()

function connectionOptions(values: readonly string[]): ReadonlySet<string> {
  return values.every((value) => USUAL_CONNECTION.has(value))
    ? NO_OPTIONS
    : new Set(listItems(values))
}

/** Whether this is a status with which servers reject an unknown `Host`. */
export function mayRejectHost(status: number): boolean {
  return status === 400 || status === 403 || status === 421
}

/** The `wait` of a `Prefer` header (RFC 7240, 4.3), or Infinity. */
export function parsePreferredWaitMs(prefer: string | readonly string[] = ''): number {
  const [, seconds] = /(?:^|,)\s*wait\s*=\s*"?(\d+)/i.exec(String(prefer)) ?? []
  return seconds === undefined ? Infinity : Number(seconds) * 1000
}
