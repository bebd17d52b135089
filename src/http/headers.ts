/**
 * The header fields of one request, as they came. Node's own `headers` object joins, drops or
 * overwrites repeated fields, but a proxy has to see each of them.
 */
export class RequestHeaders {
  /** Names and values in turn: the shape of `IncomingMessage.rawHeaders`. */
  readonly raw: readonly string[]
  /** The names in lower case, in order. A list, because searching a dozen is cheaper than building a map. */
  readonly names: readonly string[]
  /** Names with a character other than letters, digits and hyphens. They are rare; every twin is one. */
  readonly #oddNames: readonly string[]
  #connectionOptions: ReadonlySet<string> | undefined

  constructor(raw: readonly string[]) {
    this.raw = raw
    const names = namesOf(raw)
    this.names = names
    this.#oddNames = names.every(isPlainName) ? NONE : names.filter((name) => !isPlainName(name))
  }

  /** Every value of the field `name` (lower case), in order; empty if the request has no such field. */
  all(name: string): readonly string[] {
    let at = this.names.indexOf(name)
    if (at === -1) return NONE
    const values: string[] = []
    for (; at !== -1; at = this.names.indexOf(name, at + 1))
      values.push(this.raw[2 * at + 1] as string)
    return values
  }

  has(name: string): boolean {
    return this.names.includes(name)
  }

  /**
   * The name of another field of this request that a CGI, WSGI or Rack backend cannot tell from
   * `name` (lower case).
   */
  twinOf(name: string): string | undefined {
    if (this.#oddNames.length === 0) return undefined
    const folded = foldName(name)
    return this.#oddNames.find((odd) => odd !== name && foldName(odd) === folded)
  }

  /** Every value of the field `name` (lower case) and of its twins, in order. */
  allWithTwins(name: string): readonly string[] {
    if (this.#oddNames.length === 0) return this.all(name)
    const folded = foldName(name)
    return this.names.flatMap((one, i) =>
      foldName(one) === folded ? (this.raw[2 * i + 1] as string) : [],
    )
  }

  /**
   * The name of a field that some backend may read as one that frames the message or controls the
   * connection: `Transfer_Encoding`, `Content.Length`, `Host_`. Backends differ in how they fold
   * such names, so only letters and digits are compared here.
   */
  get framingTwin(): string | undefined {
    return this.#oddNames.find((odd) => BARE_FRAMING_NAMES.has(bareName(odd)))
  }

  /** The fields that `Connection` names, in lower case. They end at this hop (RFC 9110, 7.6.1). */
  get connectionOptions(): ReadonlySet<string> {
    return (this.#connectionOptions ??= connectionOptions(this.all('connection')))
  }
}

const NONE: readonly string[] = []

/** The names of a message's fields in lower case, in order. */
export function namesOf(raw: readonly string[]): string[] {
  const names: string[] = []
  for (let i = 0; i + 1 < raw.length; i += 2) names.push((raw[i] as string).toLowerCase())
  return names
}

function isPlainName(name: string): boolean {
  return /^[a-z0-9-]+$/.test(name)
}

/** A name as CGI, WSGI, Rack and PHP spell it: `_` for whatever is neither a letter nor a digit. */
export function foldName(name: string): string {
  return name.toLowerCase().replace(/[^\p{L}\p{N}]/gu, '_')
}

function bareName(name: string): string {
  return foldName(name).replaceAll('_', '')
}

/** The items of a comma-separated field (RFC 9110, 5.6.1), in lower case, without empty ones. */
export function listItems(values: readonly string[]): string[] {
  return values
    .flatMap((value) => value.split(','))
    .map((item) => item.trim().toLowerCase())
    .filter((item) => item !== '')
}

/** Fields for one hop only (RFC 9110, 7.6.1), including framing, which each hop does anew. */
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

/** Fields that only this proxy may send to the next hop. */
const BARE_FRAMING_NAMES = new Set(
  [...HOP_BY_HOP, 'content-length', 'expect', 'host', 'http2-settings'].map(bareName),
)

/**
 * The fields of a message that go on to the next hop: names and values in turn, in order, with
 * repeated fields kept apart. Leaves out hop-by-hop fields, the fields that `Connection` names, and
 * those for which `drops` returns true. `names` are the names in `raw` in lower case; `drops` gets
 * these.
 */
export function endToEnd(
  raw: readonly string[],
  names: readonly string[],
  drops: (name: string) => boolean,
): string[] {
  const kept: string[] = []
  let named: string[] | undefined
  for (const [i, name] of names.entries()) {
    const value = raw[2 * i + 1] as string
    if (name === 'connection' && !USUAL_CONNECTION.has(value)) {
      named = [...(named ?? []), ...listItems([value])]
    }
    if (!HOP_BY_HOP.has(name) && !drops(name)) kept.push(raw[2 * i] as string, value)
  }
  if (named === undefined) return kept
  return kept.filter((_, i) => !named.includes((kept[i - (i % 2)] as string).toLowerCase()))
}

/** Nearly every message has one of these values. They name no field. */
const USUAL_CONNECTION = new Set(['keep-alive', 'Keep-Alive', 'close'])
const NO_OPTIONS: ReadonlySet<string> = new Set()

function connectionOptions(values: readonly string[]): ReadonlySet<string> {
  return values.every((value) => USUAL_CONNECTION.has(value))
    ? NO_OPTIONS
    : new Set(listItems(values))
}
