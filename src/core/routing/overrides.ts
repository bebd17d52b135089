/**
 * Some headers and one query parameter override the method, path or host that an upstream sees, or
 * hide a header from the upstream. The fence has to check the write as the upstream will see it.
 */
import { METHODS } from 'node:http'
import { unescape } from 'node:querystring'
import { listItems, type RequestHeaders } from '../../http/headers.ts'
import {
  ambiguous,
  authorityOf,
  compatibilityForm,
  hostName,
  isReadAs,
  readPath,
  splitTarget,
  unscoped,
  type TargetError,
  type Target,
} from '../../http/target.ts'

const METHOD_OVERRIDES = ['x-http-method-override', 'x-http-method', 'x-method-override']
const METHOD = /^[A-Za-z0-9!#$%&'*+.^_`|~-]+$/

const TWO_OVERRIDES = ambiguous(
  'The method overrides in the headers and the query do not specify exactly one method. Send one override, with one method.',
)
const TWO_HOSTS = ambiguous(
  'The scope uses the host, but Host, X-Forwarded-Host, Forwarded, X-Original-URL and X-Rewrite-URL do not name the same one. Send only Host.',
)
const HIDDEN_METHOD = ambiguous(
  'The path has an encoded ? and a method parameter. A server that decodes the path may read another method. Choose another name.',
)

/**
 * The method, in upper case, that the request asks an upstream to use instead of the method in the
 * request line. `path` is the target in origin-form.
 */
export function methodOverride(
  path: string,
  headers: RequestHeaders,
): string | TargetError | undefined {
  if (path.includes('%') && hidesMethod(path)) return HIDDEN_METHOD
  const queried = methodsInQuery(path)
  if (queried.length > 1) return TWO_OVERRIDES
  let [override] = queried
  for (const name of METHOD_OVERRIDES) {
    const values = headers.allWithTwins(name)
    const [value] = values
    if (value === undefined) continue
    const method = value.toUpperCase()
    const agrees = values.length === 1 && (override ?? method) === method
    if (!agrees || !METHOD.test(value)) return TWO_OVERRIDES
    override = method
  }
  return override
}

/** The methods in the query parameter `_method`. WordPress obeys it on a GET, too. */
function methodsInQuery(path: string): readonly string[] {
  const mark = path.indexOf('?')
  if (mark === -1 || !/method|%/i.test(path.slice(mark))) return NONE
  const methods = new Set<string>()
  for (const [key, value] of new URLSearchParams(path.slice(mark))) {
    const method = value.toUpperCase()
    // PHP ends a name at a NUL.
    if (METHODS.includes(method) && isReadAs(key.replace(/\0.*/s, ''), '_method'))
      methods.add(method)
  }
  return [...methods]
}

/**
 * Whether a method override follows an encoded `?` in the path. A gateway that decodes the path
 * forwards `GET /x%3F_method=DELETE` as `GET /x?_method=DELETE`.
 */
function hidesMethod(target: string): boolean {
  const decoded = compatibilityForm(unescape(unescape(target.replace(/\?.*/s, ''))))
  const mark = decoded.indexOf('?')
  return mark !== -1 && methodsInQuery(`?${decoded.slice(mark).replace(/[?#]/g, '&')}`).length > 0
}

const NONE: readonly string[] = []

/**
 * IIS, Symfony and Laminas read these headers instead of the request target. Some gateways copy the
 * target into them.
 */
const URL_OVERRIDES = ['x-original-url', 'x-rewrite-url']

const SCRIPT_NAME = ambiguous('The header script-name names another path. Leave it out.')

/** Returns an error if the request asks the upstream to use another path or query. */
export function pathOverride(target: Target, headers: RequestHeaders): TargetError | undefined {
  for (const name of URL_OVERRIDES) {
    const values = headers.allWithTwins(name)
    const [value] = values
    if (value === undefined) continue
    // A server joins repeated headers, which gives another path.
    if (values.length > 1) return ambiguous(`The header ${name} is repeated. Send it once.`)
    if (!repeats(value, target)) {
      return ambiguous(
        `The header ${name} names another path or query than the request target. Repeat the target in it, or leave it out.`,
      )
    }
  }
  // gunicorn strips SCRIPT_NAME from the path.
  return headers.allWithTwins('script-name').some((value) => value !== '') ? SCRIPT_NAME : undefined
}

/**
 * Whether `url` repeats the target. Its path must be the same, or an unambiguous spelling of the
 * same path. Its query must be the same or absent.
 */
function repeats(url: string, { path }: Target): boolean {
  const other = splitTarget(url)
  if (other === undefined) return false
  if (other.authority !== undefined && hostName(other.authority) === undefined) return false
  if (other.path === path || other.path === path.split('?', 1)[0]) return true
  const [ours, theirs] = [readPath(path), readPath(other.path)]
  if ('detail' in ours || 'detail' in theirs) return false
  return (
    ours.disputes.length + theirs.disputes.length === 0 &&
    ours.segments.join('/') === theirs.segments.join('/') &&
    (theirs.query === undefined || theirs.query === (ours.query ?? ''))
  )
}

/**
 * Returns an error if a header repeats the target without its query. Call it for scopes that use
 * the query.
 */
export function hiddenQuery({ path }: Target, headers: RequestHeaders): TargetError | undefined {
  const name = URL_OVERRIDES.find((one) => headers.allWithTwins(one)[0]?.includes('?') === false)
  if (name === undefined || !path.includes('?')) return undefined
  return ambiguous(
    `The scope uses the query, which the header ${name} lacks. Repeat the whole target in it, or leave it out.`,
  )
}

/** The request's host name, or an error unless all headers that specify a host agree. */
export function agreedHost({ authority }: Target, headers: RequestHeaders): string | TargetError {
  const hosts = authority === undefined ? headers.all('host') : [authority]
  const [host = ''] = hosts
  if (hosts.length > 1 || host === '') return unscoped('The scope uses the host. Name exactly one.')
  const name = hostName(host)
  // Upstreams that trust their proxy may take the host from these headers, as Rails does.
  const claims = [...headers.all('x-forwarded-host')]
  for (const forwarded of headers.all('forwarded')) {
    for (const [, claim = ''] of forwarded.matchAll(/host\s*=\s*"?([^",;]*)/gi)) claims.push(claim)
  }
  for (const header of URL_OVERRIDES) {
    for (const url of headers.allWithTwins(header)) claims.push(authorityOf(url) ?? '')
  }
  const others = listItems(claims).filter((claim) => hostName(claim) !== name)
  const twin = headers.twinOf('x-forwarded-host')
  return name === undefined || others.length > 0 || twin !== undefined ? TWO_HOSTS : name
}

/**
 * Returns an error if the upstream would not see the header `name` (lower case), or would see it
 * twice.
 */
export function hiddenHeader(headers: RequestHeaders, name: string): TargetError | undefined {
  const twin = headers.twinOf(name)
  if (twin !== undefined) {
    return ambiguous(`Some servers read the header ${twin} as ${name}. Leave it out.`)
  }
  if (!headers.has('connection') || !headers.connectionOptions.has(name)) return undefined
  return ambiguous(
    `The header ${name} would not be forwarded, because Connection lists it. Remove it from Connection.`,
  )
}
