import type { HistoryEntry } from '../../../src/evidence/history/history.ts'
import type { Overview, ScopeView, Settings } from '../../../src/explain/views.ts'
import { version } from '../../../src/base/version.ts'
import { concluded } from './concluded.ts'

/**
 * Responses of the admin port during an incident.
 */

// Diagnoses name the time zone, and must read the same everywhere.
process.env['TZ'] = 'UTC'

/** In ms since 1970: today, tomorrow, or another day. */
export function clock(time: string, day = 0): number {
  const [hours = 0, minutes = 0, seconds = 0] = time.split(':').map(Number)
  return new Date(2026, 0, 14 + day, hours, minutes, seconds).getTime()
}

export const iso = (time: string, day = 0) => new Date(clock(time, day)).toISOString()

export const NOW = clock('03:12:40')

export const SETTINGS: Settings = {
  settleMs: 5_000,
  takeoverTimeoutMs: 30_000,
  responseTimeoutMs: 600_000,
  longestWaitMs: 605_000,
}

type Noted = Omit<HistoryEntry, 'at' | 'until' | 'count'> & { count?: number; until?: string }

export function entry(at: string, { until = at, count = 1, ...noted }: Noted): HistoryEntry {
  return { at: iso(at), until: iso(until), count, ...noted }
}

/** One entry for each minute, as accepted writes are counted. Spaces separate the `times`. */
function writes(times: string, count: number, noted: Omit<Noted, 'event'>) {
  return times.split(' ').map((at) => entry(at, { event: 'write', count, ...noted }))
}

/** `mark` is the token before it, unless this is the scope's first. */
function granted(at: string, scope: string, holder: string, token: string, mark?: string) {
  return entry(at, {
    event: 'lease_granted',
    scope,
    token,
    ...(mark !== undefined && { mark }),
    holder,
  })
}

const expired = (at: string, scope: string, holder: string, token: string) =>
  entry(at, { event: 'lease_expired', scope, token, holder })

const released = (at: string, scope: string, holder: string, token: string) =>
  entry(at, { event: 'lease_released', scope, token, holder })

const newestFirst = (entries: readonly HistoryEntry[]) =>
  entries.toSorted((a, b) => b.at.localeCompare(a.at))

/** Nothing is in flight. */
export const QUIET = {
  inFlight: 0,
  waiting: 0,
  settlingUntil: null,
  asking: [],
  writes: [],
  waits: [],
  settling: [],
}

/** Who sends which request with which token. */
function writer(method: string, path: string, token: string, remote: string) {
  const scope = path.slice(0, path.lastIndexOf('/'))
  return { route: 'jobs', scope, token, method, path, remote }
}

const WORKER_A = writer('PUT', '/jobs/17/result', '41', '10.1.4.22')
const WORKER_B = writer('PUT', '/jobs/17/result', '42', '10.1.4.28')
const WORKER_C = writer('PUT', '/jobs/17/result', '43', '10.1.4.31')
const WORKER_K = writer('PUT', '/jobs/88/result', '41', '10.1.4.12')
const WORKER_M = writer('PUT', '/jobs/88/result', '42', '10.1.4.13')
const WORKER_P = writer('POST', '/jobs/202/rows', '12', '10.1.4.7')
const WORKER_X = writer('PUT', '/jobs/204/progress', '7', '10.1.4.19')

/** The API does not respond to a write of worker-b, and worker-c has to wait for its lease. */
export const BLOCKED: ScopeView = {
  ...QUIET,
  scope: '/jobs/17',
  mark: '43',
  raisedAt: iso('03:08:06'),
  raisedBy: { holder: 'worker-c', requestId: '0a53dd10' },
  inFlight: 1,
  waiting: 1,
  asking: [{ holder: 'worker-c', since: iso('03:08:06') }],
  writes: [
    {
      token: '42',
      method: 'PUT',
      path: '/jobs/17/result',
      since: iso('03:06:20'),
      silentSince: iso('03:06:20'),
      endsBy: iso('03:16:20'),
      requestId: '7f3a90c2',
      remote: '10.1.4.28',
    },
  ],
  history: newestFirst([
    granted('02:51:00', '/jobs/17', 'worker-a', '41'),
    ...writes('02:51:20 02:52:10 02:53:05 02:54:15 02:55:10 02:56:20 02:57:00', 2, {
      ...WORKER_A,
      requestId: '18c1a5a0',
    }),
    expired('02:58:30', '/jobs/17', 'worker-a', '41'),
    granted('02:58:31', '/jobs/17', 'worker-b', '42', '41'),
    ...writes('02:58:50 02:59:55 03:01:05 03:02:10 03:03:20 03:04:30 03:05:45', 2, {
      ...WORKER_B,
      requestId: 'e4519fd3',
    }),
    entry('03:02:12', { ...WORKER_A, event: 'stale_write', mark: '42', requestId: '1b77e0d4' }),
    expired('03:08:05', '/jobs/17', 'worker-b', '42'),
  ]),
}

/**
 * The same without the proxy's leases. The tokens come from elsewhere, the names are those of certificates,
 * and worker-c has been told `busy` again and again.
 */
export const BLOCKED_WITHOUT_LEASES: ScopeView = {
  ...QUIET,
  scope: '/jobs/17',
  mark: '43',
  raisedAt: iso('03:08:06'),
  raisedBy: { client: 'worker-c', requestId: '0a53dd10', remote: '10.1.4.31' },
  inFlight: 1,
  waiting: 1,
  writes: BLOCKED.writes.map((write) => ({ ...write, client: 'worker-b' })),
  waits: [
    {
      token: '43',
      method: 'PUT',
      path: '/jobs/17/result',
      since: iso('03:12:25'),
      silentSince: null,
      requestId: 'bb8e7713',
      remote: '10.1.4.31',
      client: 'worker-c',
    },
  ],
  history: newestFirst([
    entry('02:58:31', {
      ...WORKER_B,
      event: 'takeover',
      mark: '41',
      client: 'worker-b',
      requestId: 'd09f3b77',
    }),
    ...writes('02:58:50 03:01:05 03:04:30 03:05:45', 3, {
      ...WORKER_B,
      client: 'worker-b',
      requestId: 'e4519fd3',
    }),
    entry('03:08:06', {
      ...WORKER_C,
      event: 'takeover',
      mark: '42',
      client: 'worker-c',
      requestId: '0a53dd10',
    }),
    ...['03:08:36', '03:09:38', '03:10:40', '03:11:42'].map((at) =>
      entry(at, {
        ...WORKER_C,
        event: 'barrier_timeout',
        count: 2,
        result: 'busy',
        client: 'worker-c',
        requestId: '96ab4a21',
      }),
    ),
  ]),
}

const MINUTES = Array.from({ length: 42 }, (_, i) => {
  const at = 2 * 60 + 31 + i
  return `0${Math.floor(at / 60)}:${String(at % 60).padStart(2, '0')}:00`
})

/** worker-x has a lease of a day, and is dead. worker-y asks every minute. */
export const SILENT: ScopeView = {
  ...QUIET,
  scope: '/jobs/204',
  mark: '7',
  raisedAt: iso('01:10:04'),
  raisedBy: { holder: 'worker-x', requestId: '3e0a1147' },
  holder: 'worker-x',
  leasedUntil: iso('01:10:04', 1),
  lease: {
    holder: 'worker-x',
    token: '7',
    ttlMs: 86_400_000,
    since: iso('01:10:04'),
    heardAt: iso('01:10:04'),
    until: iso('01:10:04', 1),
  },
  history: newestFirst([
    granted('01:10:04', '/jobs/204', 'worker-x', '7'),
    entry('01:12:30', { ...WORKER_X, event: 'write', requestId: '90be11a7' }),
    ...MINUTES.map((at) =>
      entry(at, { event: 'lease_refused', scope: '/jobs/204', holder: 'worker-y' }),
    ),
  ]),
}

/** The API aborted a write of worker-p, and worker-q waits until that has settled. */
export const SETTLING: ScopeView = {
  ...QUIET,
  scope: '/jobs/202',
  mark: '13',
  raisedAt: iso('03:12:38'),
  raisedBy: { holder: 'worker-q', requestId: '77c0e2b9' },
  waiting: 1,
  settlingUntil: iso('03:12:42'),
  asking: [{ holder: 'worker-q', since: iso('03:12:38') }],
  settling: [{ token: '12', until: iso('03:12:42') }],
  history: newestFirst([
    granted('03:11:40', '/jobs/202', 'worker-p', '12', '11'),
    entry('03:11:45', {
      ...WORKER_P,
      event: 'write',
      count: 40,
      until: '03:12:36',
      requestId: '0fd2b6aa',
    }),
    entry('03:12:37', {
      ...WORKER_P,
      event: 'outcome_unknown',
      result: 'reset',
      requestId: '5ad01c3e',
    }),
    released('03:12:38', '/jobs/202', 'worker-p', '12'),
  ]),
}

const LATE_WRITES = ['03:01:10', '03:02:40', '03:04:20', '03:07:10']

/** worker-k was paused, and woke up after worker-m had taken over. */
export const LATE: ScopeView = {
  ...QUIET,
  scope: '/jobs/88',
  mark: '42',
  raisedAt: iso('02:52:00'),
  raisedBy: { holder: 'worker-m', requestId: 'aa01b5c4' },
  holder: 'worker-m',
  leasedUntil: iso('03:13:05'),
  lease: {
    holder: 'worker-m',
    token: '42',
    ttlMs: 30_000,
    since: iso('02:52:00'),
    heardAt: iso('03:12:35'),
    until: iso('03:13:05'),
  },
  history: newestFirst([
    granted('02:38:00', '/jobs/88', 'worker-k', '41'),
    ...writes('02:38:30 02:39:40 02:41:15 02:43:20 02:45:20', 2, {
      ...WORKER_K,
      requestId: '4dc9a1e0',
    }),
    expired('02:51:59', '/jobs/88', 'worker-k', '41'),
    granted('02:52:00', '/jobs/88', 'worker-m', '42', '41'),
    ...writes('02:52:20 02:55:00 02:58:10 03:01:30 03:04:45 03:08:00 03:10:30 03:12:15', 2, {
      ...WORKER_M,
      requestId: 'b30b1d56',
    }),
    ...LATE_WRITES.map((at) =>
      entry(at, { ...WORKER_K, event: 'stale_write', mark: '42', requestId: 'c41f77aa' }),
    ),
  ]),
}

const LATE_IN_SHORT = entry('03:01:10', {
  ...WORKER_K,
  event: 'stale_write',
  until: '03:07:10',
  count: 4,
  mark: '42',
  holder: 'worker-k',
  requestId: 'c41f77aa',
})

const INSTANCE = {
  now: iso('03:12:40'),
  version: version(),
  upstream: 'http://127.0.0.1:9000',
  total: 1204,
  leases: true,
  settings: SETTINGS,
  replicas: [],
}

/** Two scopes have a long wait, and one goes on in a moment. */
export const INCIDENT: Overview = concluded({
  ...INSTANCE,
  busy: [SILENT, BLOCKED, SETTLING],
  recent: [
    LATE_IN_SHORT,
    entry('03:02:12', {
      ...WORKER_A,
      event: 'stale_write',
      mark: '42',
      holder: 'worker-a',
      requestId: '1b77e0d4',
    }),
    granted('02:52:00', '/jobs/88', 'worker-m', '42', '41'),
  ],
})

/** Nobody waits. */
export const CALM: Overview = concluded({
  ...INSTANCE,
  busy: [],
  recent: [
    granted('03:10:20', '/jobs/1031', 'worker-d', '3', '2'),
    granted('03:08:06', '/jobs/17', 'worker-c', '43', '42'),
    LATE_IN_SHORT,
    granted('02:59:12', '/jobs/5', 'worker-m', '9', '8'),
  ],
})
