/** The settings that can hold a secret. `base/secrets.ts` explains how messages treat them. */
import { isLikelyPath, MASK } from '../base/secrets.ts'
import { printableUrl, withoutPassword } from './postgres-url.ts'
import { isMapping } from './shape.ts'

type Path = readonly PropertyKey[]

/**
 * The settings that take the path of a secret file or directory. Certificates are included, because
 * one PEM text often contains a certificate and its key.
 */
const FILES = [
  'tls.cert',
  'tls.key',
  'tls.clientCa',
  'upstream.tls.ca',
  'upstream.tls.cert',
  'upstream.tls.key',
  'clients.keyFile',
  'operators.keyFile',
  'store.passwordFile',
  'store.secret',
  'store.tls.ca',
  'store.tls.cert',
  'store.tls.key',
]

/**
 * The settings that take a URL. Only `store.url` may contain a login, but users may put one in any.
 */
const URLS = ['upstream.url', 'store.url', 'store.endpoints', 'telemetry.otlp']

/**
 * Whether the setting at `path` can hold a secret. Also true for the sections that contain such a
 * setting, as in `store: URL`, and for the whole file.
 */
export function canHoldSecret(path: Path): boolean {
  const prefix = `${nameOf(path)}.`
  return path.length === 0 || [...FILES, ...URLS].some((name) => `${name}.`.startsWith(prefix))
}

/** Copies valid settings, in the form of the file, with `***` in place of each possible secret. */
export function maskSecrets<T>(settings: T): T {
  return mask(settings, []) as T
}

function mask(value: unknown, path: Path): unknown {
  if (!canHoldSecret(path)) return value
  if (Array.isArray(value)) return value.map((item) => mask(item, path))
  if (isMapping(value)) {
    const entries = Object.entries(value).map(([key, item]) => [key, mask(item, [...path, key])])
    return Object.fromEntries(entries)
  }
  if (typeof value !== 'string') return value
  const name = nameOf(path)
  if (name === 'store.url') return printableUrl(value)
  return FILES.includes(name) && !isLikelyPath(value) ? MASK : value
}

/** Whether `maskSecrets` masks anything but the passwords in `store.url`. */
export function hasPossibleSecrets(value: unknown, path: Path = []): boolean {
  if (!canHoldSecret(path)) return false
  if (Array.isArray(value)) return value.some((item) => hasPossibleSecrets(item, path))
  if (isMapping(value)) {
    return Object.entries(value).some(([key, item]) => hasPossibleSecrets(item, [...path, key]))
  }
  if (typeof value !== 'string') return false
  return mask(value, path) !== (nameOf(path) === 'store.url' ? withoutPassword(value) : value)
}

/** The setting's dotted name, without list indexes: `clients.keyFile`. */
function nameOf(path: Path): string {
  return path.filter((key) => typeof key === 'string').join('.')
}
