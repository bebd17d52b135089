/** Phrases that several findings share. Paths and senders are untrusted client input. */
import { unique } from '../../base/lists.ts'
import type { Advice } from '../diagnosis/advice.ts'
import { senderOf } from '../diagnosis/owners.ts'
import { duration, readable, thousands } from '../diagnosis/words.ts'
import type { WriteExample, Writer } from '../findings/finding.ts'

export interface Described {
  /** One short sentence. */
  readonly title: string
  readonly text: string
  readonly advice: readonly Advice[]
}

/** `1 write`, `1,264 writes`. With a verb: `1 write was`, `2 writes were`. */
export function countOf(count: number, thing: string, singular?: string, plural?: string): string {
  const verb = count === 1 ? singular : plural
  return `${thousands(count)} ${thing}${count === 1 ? '' : 's'}${verb === undefined ? '' : ` ${verb}`}`
}

export function ago(at: string, now: number): string {
  return `${duration(now - Date.parse(at))} ago`
}

/** `14 ms`, `2.2 s`, `1 min 20 s` */
export function exactDuration(ms: number): string {
  if (ms < 1_000) return `${ms} ms`
  return ms < 60_000 ? `${Number((ms / 1_000).toFixed(1))} s` : duration(ms)
}

export function nameRequest({ method, path }: Pick<WriteExample, 'method' | 'path'>): string {
  return `${readable(method, 20)} ${readable(path, 80)}`
}

export function nameSender(sender: string): string {
  return senderOf({ remote: sender })
}

/** `a`, `a and b`, `a, b and c` */
export function listNames(names: readonly string[]): string {
  const last = names.at(-1) ?? 'somebody'
  return names.length < 2 ? last : `${names.slice(0, -1).join(', ')} and ${last}`
}

/** The first few different ones: `a, b and others` */
export function listFirst(names: readonly string[], limit = 5): string {
  const all = unique(names)
  return listNames(all.length > limit ? [...all.slice(0, limit), 'others'] : all)
}

export function nameSenders(senders: readonly string[]): string {
  return listNames(senders.map(nameSender))
}

/** `127.0.0.1 (curl/8.5.0) and 10.0.0.7`. The findings of 0.3.0 have only `senders`. */
export function nameWriters(finding: {
  readonly senders: readonly string[]
  readonly writers?: readonly Writer[] | undefined
}): string {
  return listNames(finding.writers?.map(nameWriter) ?? finding.senders.map(nameSender))
}

export function nameWriter({ sender, userAgent }: Writer): string {
  return nameSender(sender) + (userAgent === undefined ? '' : ` (${nameUserAgent(userAgent)})`)
}

export function nameUserAgent(userAgent = ''): string {
  return readable(userAgent, 40)
}

/** Completes "a write to …". */
export function nameRoute(route: string): string {
  if (route === 'none') return 'a path without a route'
  return route === 'others' ? 'one of the other routes' : readable(route, 100)
}

const REASONS: ReadonlyMap<string, string> = new Map([
  ['stale', 'stale token'],
  ['superseded', 'taken over while it waited'],
  ['repeated', 'token used before'],
  ['missing', 'no token'],
  ['malformed', 'malformed token'],
  ['unissued', 'token not issued'],
  ['forbidden', 'not permitted'],
  ['ambiguous', 'does not fit the route'],
  ['unscoped', 'no valid scope'],
  ['unmatched', 'no route'],
  ['busy', 'proxy busy'],
  ['unavailable', 'token not recorded'],
  ['guarantee_check_failed', 'a bug in the proxy'],
  ['incomplete', 'incomplete body'],
  ['overlapped', 'open beside a newer write'],
])

export function nameReason(reason: string): string {
  return REASONS.get(reason) ?? readable(reason, 30)
}
