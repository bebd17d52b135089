/** The schemas of annotation values. Each error says what is valid. */
import * as z from 'zod'
import { parseBoolean } from '../../../base/boolean.ts'
import { parseDuration } from '../../../base/duration.ts'
import { formatPath } from '../../../config/errors.ts'
import { normalize, splitList, splitPathList } from '../../../config/normalize.ts'
import { routes } from '../../../config/routes.ts'
import { parseQuantity } from '../model/quantity.ts'

const valid = (values: string) => ({ error: `valid: ${values}` })

/** Ignores letter case, and accepts the usual spellings of "true" and "false". */
export function choice<const T extends readonly string[]>(...values: T) {
  const message = valid(values.map((value) => `"${value}"`).join(', '))
  return z
    .string(message)
    .transform((text): unknown => String(parseBoolean(text) ?? text).toLowerCase())
    .pipe(z.enum(values, message))
}

const listOf = (split: (text: string) => string[]) =>
  z.string().transform((text) => split(text).filter((item) => item !== ''))

const list = listOf(splitList)

export const duration = z
  .string()
  .refine((text) => parseDuration(text) !== undefined, valid('a duration such as 60s'))

/** Turns a duration into a number of seconds, and leaves other text as it is. */
export const seconds = z.string().transform((text) => {
  const ms = parseDuration(text)
  return ms === undefined ? text : String(ms / 1000)
})

const UP_TO_5_DIGITS = /^[1-9][0-9]{0,4}$/

export function number(from: number, to: number) {
  const message = valid(`a number from ${from} to ${to}`)
  return z
    .string()
    .regex(UP_TO_5_DIGITS, message)
    .transform(Number)
    .refine((n) => n >= from && n <= to, message)
}

export const quantity = (example: string) =>
  z
    .string()
    .refine(
      (text) => (parseQuantity(text) ?? 0) > 0,
      valid(`a quantity above 0, such as ${example}`),
    )

/** The name of a Kubernetes object (RFC 1123 subdomain). The server may allow fewer characters. */
export const objectName = (what: string) =>
  z
    .string()
    .max(253, valid(what))
    .regex(/^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/, valid(what))

const PORT = 'the name or the number of a port that a container declares'

/** Up to 15 letters, digits and single hyphens, at least one letter (RFC 6335). */
const PORT_NAME = /^(?=.*[a-z])(?!.*--)[a-z0-9]([-a-z0-9]{0,13}[a-z0-9])?$/

export const appPort = z
  .string()
  .refine((text) => UP_TO_5_DIGITS.test(text) || PORT_NAME.test(text), valid(PORT))
  .transform((text) => (UP_TO_5_DIGITS.test(text) ? Number(text) : text))

export const image = z.string().regex(/^[a-z0-9][\w./:@-]*$/i, valid('an image reference'))

export const variable = z
  .string()
  .regex(/^[A-Za-z_][A-Za-z0-9_.-]*$/, valid('the name of an environment variable, such as PORT'))

const STORE_NAME = valid(
  'a name such as jobs-api: letters, digits and single hyphens, a letter first',
)
/**
 * The name of one fence in a shared store. In PostgreSQL it becomes the schema's name, with `_` for
 * each `-`.
 */
export const storeName = z
  .string()
  .max(40, valid('a name of at most 40 characters'))
  .regex(/^(?!pg-)[a-z]([a-z0-9]|-(?=[a-z0-9]))*$/, STORE_NAME)

const AUTHORITY = valid('the name of a Secret with ca.crt, or configmap/ and that of a ConfigMap')
/** The Secret or ConfigMap with the store's CA certificate. */
export const authority = z
  .string()
  .regex(/^((secret|configmap)\/)?[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?$/, AUTHORITY)
  .transform((text) => {
    const [name = '', kind] = text.split('/').reverse()
    return { kind: kind === 'configmap' ? ('configMap' as const) : ('secret' as const), name }
  })

const SECRETS = 'names of Secrets, separated by commas'
export const secretNames = list.pipe(z.array(objectName(SECRETS)).min(1, valid(SECRETS)))

const SOCKET = valid('the path of a Unix socket in a folder of its own, such as /run/app/api.sock')
export const socketPath = z
  .string()
  // The kernel's limit is 107 bytes, and the path may be a little longer in the sidecar.
  .max(100, valid('a path of at most 100 characters'))
  .regex(/^(\/(?!\.{1,2}(\/|$))[\w.@+-]+){2,}$/, SOCKET)

/** Why the sidecar would refuse these routes. */
function errorsInRoutes(given: readonly object[]): string[] {
  const issues = routes.safeParse(given).error?.issues ?? []
  return issues.map(({ path, message }) => `${formatPath(['routes', ...path])}: ${message}`)
}

export const scopes = listOf(splitPathList).superRefine((patterns, context) => {
  const reasons = errorsInRoutes(patterns.map((path) => ({ path })))
  if (reasons.length === 0) return
  context.addIssue(
    `valid: path patterns such as /jobs/{job:int}/**, separated by commas; ${reasons.join('; ')}`,
  )
})

export const lockNames = list.superRefine((patterns, context) => {
  const reasons = [
    ...errorsInRoutes([{ path: '/**', declare: patterns }]),
    // Code that reads the sidecar's arguments could mistake such a name for a flag.
    ...patterns.filter((name) => name.startsWith('--')).map((name) => `${name} is a flag`),
  ]
  if (reasons.length === 0) return
  context.addIssue(
    `valid: names of locks such as maintenance or backup-{repo}, separated by commas; ${reasons.join('; ')}`,
  )
})

/**
 * The value of one of the sidecar's variables. Refuses what the sidecar would refuse when it
 * starts.
 */
export const setting = (schema: z.ZodType) =>
  list.transform((items, context) => {
    const text = items.length === 0 ? '[]' : items.join()
    const [issue] = schema.safeParse(normalize(schema, text)).error?.issues ?? []
    if (issue !== undefined) context.addIssue(issue.message)
    return text
  })
