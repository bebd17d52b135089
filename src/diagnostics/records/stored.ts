/** The records as `history.db` stores them. */
import * as z from 'zod'
import type { Records } from './types.ts'

/** Later versions may add fields. A change of meaning needs a new number. */
const VERSION = 1

export function formatRecords(records: Records): string {
  return JSON.stringify({ version: VERSION, ...records })
}

/** Undefined if the text is damaged, or has another version. */
export function parseRecords(text: string): Records | undefined {
  try {
    return schema().safeParse(JSON.parse(text)).data
  } catch {
    return undefined
  }
}

function schema(): z.ZodType<Records> {
  /** JSON has no `undefined`, so the key is missing. */
  const maybe = <T extends z.ZodType>(type: T) => type.optional().transform((value) => value)
  const count = z.int().min(0)
  // The highest time that a `Date` can hold.
  const time = z.number().min(0).max(8.64e15)
  const period = { count, since: time, until: time }
  const key = { route: z.string(), isPass: z.boolean() }
  const streak = maybe(z.object({ ...period, reason: z.string() }))
  const example = z.object({
    method: z.string(),
    path: z.string(),
    isUpgrade: z.boolean(),
    hasToken: z.boolean(),
    sender: z.string(),
    userAgent: z.string().optional(),
    proxy: z.string().optional(),
    destination: z.string().optional(),
  })
  const slow = z.object({ example, at: time, durationMs: z.number() })
  const handling = z.enum(['refused', 'observed', 'passed'])
  const group = z.object({
    ...key,
    ...period,
    reason: z.string(),
    handling,
    rest: maybe(z.enum(['paths', 'senders'])),
    example,
    placement: z.string(),
  })
  const write = { ...period, result: z.string() }
  const recent = z.object({
    counted: z.array(z.object(write)),
    stale: z.array(z.object({ ...write, scope: count, token: count, isFarBelow: z.boolean() })),
    tokenless: z.array(z.object({ ...write, sender: count, path: count })),
  })
  const dropped = z.object({ ...period, reason: z.string(), handling, openUntil: time })
  const hashes = z.array(z.tuple([count, time])).optional()
  const route = z.object({
    ...key,
    mode: maybe(z.enum(['enforce', 'observe', 'pass'])),
    digest: z.string().optional(),
    recent: recent.optional(),
    since: time,
    until: time,
    results: z.record(z.string(), count),
    observed: count,
    fenced: count,
    lastForwardedAt: time,
    lastSuccessAt: time,
    lastFailureAt: time,
    lastFencedAt: time,
    answers: maybe(z.object({ count, best: z.int() })),
    refusals: streak,
    failures: streak,
    slowest: z.array(slow),
    overdue: z.array(slow).default([]),
    timeout: maybe(slow.extend({ limitMs: z.number() })),
    unfinished: z.array(z.object({ example, at: time, status: z.int() })),
    rows: z.array(group),
    dropped: z.array(dropped).optional(),
  })
  const change = z.object({
    method: z.string(),
    url: z.string(),
    names: z.array(z.string()),
    at: time,
  })
  const names = z.object({
    uses: z.array(z.object({ name: z.string().optional(), writes: count, until: time })),
    changes: z.array(change),
    conflicts: z.array(z.tuple([change, change])),
  })
  const invalidGroup = z.object({
    reason: z.string(),
    method: z.string().optional(),
    sender: z.string(),
    hasToken: z.boolean(),
    count,
    until: time,
  })
  return z.object({
    version: z.literal(VERSION),
    since: time,
    upstream: z.string(),
    digest: z.string().optional(),
    clientsDigest: z.string().optional(),
    leasesDigest: z.string().optional(),
    routes: z.array(route),
    unreachable: streak,
    respondedAt: time.optional(),
    owners: hashes,
    withToken: hashes,
    leases: z.object({
      lastValidAt: time,
      refusals: streak,
      senders: z.array(z.string()),
      sendersSince: time.optional(),
    }),
    lostMarks: maybe(z.object({ at: time, scopes: count, scope: z.string(), token: z.string() })),
    readsWithToken: z.array(z.string()).optional(),
    passed: z.array(z.tuple([z.string(), time])).optional(),
    names: maybe(names),
    belowFloor: maybe(z.array(z.object({ scope: z.string(), token: z.string(), at: time }))),
    invalid: maybe(z.object({ ...period, groups: z.array(invalidGroup) })),
  })
}
