/**
 * Header fields, and a query parameter, that make a backend see another method, path or host than the
 * request line and Host say, or that hide a field from it. The fence has to judge the write that the
 * backend will see.
 */
import { METHODS } from 'node:http'
import { listItems, type RequestHeaders } from '../http/headers.ts'
import {
  ambiguous,
  hostName,
  isReadAs,
  unscoped,
  type TargetError,
  type Target,
} from '../http/target.ts'

const METHOD_OVERRIDES = ['x-http-method-override', 'x-http-method', 'x-method-override']
const METHOD = /^[A-Za-z0-9!#$%&'*+.^_`|~-]+$/

// prettier-ignore
const TWO_OVERRIDES = ambiguous('The fields and query parameters that override the method do not name exactly one. Send one of them, with one method.')
// prettier-ignore
const TWO_HOSTS = ambiguous('The scope uses the host, but Host, X-Forwarded-Host and Forwarded do not name the same one. Send only Host.')

/**
 * The method, in upper case, that the request asks a backend to use instead of its own. `path` is the
 * target in origin-form.
 */
export function methodOverride(
  path: string,
  headers: RequestHeaders,
): string | TargetError | undefined {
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

const NONE: readonly string[] = []

/** IIS, Symfony and Laminas read X-Original-URL and X-Rewrite-URL. gunicorn cuts SCRIPT_NAME off the path. */
const PATH_OVERRIDES = ['x-original-url', 'x-rewrite-url', 'script-name']

/** The flaw of a request that asks a backend to use another path. */
export function pathOverride(headers: RequestHeaders): TargetError | undefined {
  const override = PATH_OVERRIDES.find(
    (name) => headers.has(name) || headers.twinOf(name) !== undefined,
  )
  if (override === undefined) return undefined
  return ambiguous(`The field ${override} names another path. Leave it out.`)
}

/** The name of the request's host, if every field that names one agrees. */
export function agreedHost({ authority }: Target, headers: RequestHeaders): string | TargetError {
  const hosts = authority === undefined ? headers.all('host') : [authority]
  const [host = ''] = hosts
  if (hosts.length > 1 || host === '') return unscoped('The scope uses the host. Name exactly one.')
  const name = hostName(host)
  // Backends that trust their proxy may take the host from these fields, as Rails does.
  const claims = [...headers.all('x-forwarded-host')]
  for (const forwarded of headers.all('forwarded')) {
    for (const [, claim = ''] of forwarded.matchAll(/host\s*=\s*"?([^",;]*)/gi)) claims.push(claim)
  }
  const others = listItems(claims).filter((claim) => hostName(claim) !== name)
  const twin = headers.twinOf('x-forwarded-host')
  return name === undefined || others.length > 0 || twin !== undefined ? TWO_HOSTS : name
}

/** The flaw of a request whose field `name` (lower case) the backend would not see, or would see twice. */
export function hiddenHeader(headers: RequestHeaders, name: string): TargetError | undefined {
  const twin = headers.twinOf(name)
  if (twin !== undefined) {
    return ambiguous(`Some servers read the field ${twin} as ${name}. Leave it out.`)
  }
  if (!headers.has('connection') || !headers.connectionOptions.has(name)) return undefined
  return ambiguous(`Connection names ${name}, so it would not be forwarded. Remove it from there.`)
}
