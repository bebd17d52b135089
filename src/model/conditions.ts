/**
 * A condition is a problem that lasts. Conditions are raised and cleared here, and appear in the
 * log, the findings and the metric `fencing_findings`. `test/server/log-events.slow.test.ts` lists
 * the warnings that are logged without a condition.
 */
import { monotonicClock, within } from '../base/clock.ts'
import { NIGHTLY_MS } from '../base/duration.ts'
import type { Log } from '../base/log.ts'
import { keepStopped } from './stop-advice.ts'

/**
 * A raised condition, as replicas report it to each other. All values are JSON, and times are ms
 * since 1970.
 */
export interface Condition extends Definition {
  /** The `event` field of the condition's log line. */
  readonly event: string
  /** For a few codes, the table of remedies provides complete commands. */
  readonly code: string
  readonly cause: string
  readonly command?: string | undefined
  readonly since: number
}

interface Definition {
  readonly severity: 'action' | 'warning' | 'note'
  /** One short sentence. */
  readonly summary: string
  readonly remedy: string
}

interface Rule extends Definition {
  /** The condition is not checked again, so it ends `NIGHTLY_MS` after it was last raised. */
  readonly expires?: true
}

const CHECKED_AT_START = 'Correct it, and restart the proxy. Otherwise this ends after 26 hours.'

/**
 * The severity is `action` if requests fail, if marks are at risk, or if the proxy could not start
 * again. It is `note` if the user may have chosen the situation on purpose.
 */
const CONDITIONS = {
  storeFileChanged: {
    severity: 'action',
    summary: 'A file of the store was deleted or replaced.',
    remedy: `Do not restart the proxy yet. Pause the workers, and run "fencing-proxy backup FILE". Only if the backup has succeeded, stop the proxy, and ${keepStopped('it')}. Run "fencing-proxy restore FILE --current". Only if the restore has succeeded, start the proxy.`,
  },
  scopesRenamed: {
    severity: 'action',
    summary: 'Scopes have new names, and old owners can write again.',
    remedy:
      'Restore the earlier routes, or raise each new scope to the old mark. See "Changing scope names" in the manual.',
  },
  scopesRaised: {
    severity: 'warning',
    summary: 'Renamed scopes have the marks of their old names.',
    remedy:
      'If a current owner now gets 409, because its lock has a counter of its own, move it to a new generation. See "Changing scope names" in the manual. Otherwise do nothing. This ends after 26 hours.',
    expires: true,
  },
  renamesUnchecked: {
    severity: 'warning',
    summary: 'The proxy cannot check for renamed scopes.',
    remedy:
      'Check the disk of the data directory. The proxy raises renamed scopes as soon as it can read the history. If it cannot, and you have changed a scope, follow "Changing scope names" in the manual.',
  },
  routesWaiting: {
    severity: 'warning',
    summary: 'Writes wait for a change of the routes.',
    remedy:
      'If there are other replicas, give them the same routes. The wait ends when the writes under the old routes have ended and settled.',
  },
  storeWasLate: {
    severity: 'warning',
    summary: 'Writes wait, because the proxy started without its store.',
    remedy:
      'Wait. This ends when upstream.responseTimeout, plus any settle, has passed since the start.',
  },
  storeAtRisk: {
    severity: 'warning',
    summary: 'The store needs attention.',
    remedy: CHECKED_AT_START,
    expires: true,
  },
  storeSetting: {
    severity: 'note',
    summary: 'The store works, with a reservation.',
    remedy: 'If you have chosen this, do nothing. This note ends after 26 hours.',
    expires: true,
  },
  storeNearQuota: {
    severity: 'warning',
    summary: 'The store is nearly full.',
    remedy:
      'Compact and defragment etcd, prune finished scopes, or raise its quota. The runbook has the steps.',
  },
  leasesUnreadable: {
    severity: 'warning',
    summary: 'A replica cannot read the leases.',
    remedy:
      'Correct the cause. A replica needs two connections to the store. This ends when it can read the leases again.',
  },
  pruneFailing: {
    severity: 'warning',
    summary: 'The automatic prune fails.',
    remedy:
      'Correct the cause, or remove leases.pruneAfter. The proxy tries again within a minute.',
  },
  certificateExpired: {
    severity: 'action',
    summary: 'A certificate has expired.',
    remedy: 'Replace the certificate. The proxy loads it within ten seconds.',
  },
  certificateOld: {
    severity: 'warning',
    summary: 'A certificate expires soon.',
    remedy: 'Renew the certificate. The proxy loads it within ten seconds.',
  },
  certificateUnreadable: {
    severity: 'action',
    summary: 'The TLS files cannot be used.',
    remedy: 'Correct the TLS files. Until then, the proxy cannot start again.',
  },
  clientCertificatesRefused: {
    severity: 'warning',
    summary: "Connections fail on their clients' certificates.",
    remedy:
      'Give each worker a valid certificate that tls.clientCa has signed. This ends when a write works, or after 26 hours.',
  },
  keysUnreadable: {
    severity: 'action',
    summary: 'A key file cannot be used.',
    remedy:
      'Correct the key file, or empty it to revoke its keys. Until then, the proxy cannot start again.',
  },
  keysRevoked: {
    severity: 'note',
    summary: 'A client has no key.',
    remedy:
      'Add a key to the file, or remove the client from the configuration. If it is revoked on purpose, do nothing.',
  },
  reloadFailed: {
    severity: 'action',
    summary: 'The last reload has failed.',
    remedy:
      'Correct the configuration, and run "fencing-proxy reload". Until then, the proxy cannot start again.',
  },
  configChanged: {
    severity: 'warning',
    summary: 'The configuration file is not in use.',
    remedy:
      'If the file has errors, correct them first. Then run "fencing-proxy reload", or undo the change. The proxy never reloads by itself.',
  },
  restartNeeded: {
    severity: 'warning',
    summary: 'Some settings need a restart.',
    remedy:
      'Restart the proxy, or undo the change and reload. Until then, the earlier values apply.',
  },
  doubtfulSetting: {
    severity: 'note',
    summary: 'A setting may be wrong.',
    remedy: 'Check the setting. If you have chosen this, do nothing.',
  },
  doubtfulVariable: {
    severity: 'note',
    summary: 'A tracing variable may be wrong.',
    remedy: 'Correct the variable, and restart the proxy. Fencing is not affected.',
  },
  doubtfulRequest: {
    severity: 'note',
    summary: 'A request suggests that a setting is wrong.',
    remedy: 'Correct the setting, and reload. Otherwise this note ends after 26 hours.',
    expires: true,
  },
  diskFull: {
    severity: 'action',
    summary: 'The disk has run out of space.',
    remedy:
      'Free some space on the disk of the data directory. An SQLite store on a full disk refuses new owners.',
  },
  bufferFailing: {
    severity: 'action',
    summary: 'Large writes are refused, because their bodies cannot be buffered.',
    remedy:
      'Make the data directory writable, and give its disk room for the bodies that are uploaded at once. This ends when the last refused body would find room, or after 26 hours.',
    expires: true,
  },
  historyUnwritable: {
    severity: 'warning',
    summary: 'The history cannot be written.',
    remedy:
      'Check the disk of the data directory, and that no other program holds history.db. Until then, do not rename scopes.',
  },
  historyOff: {
    severity: 'warning',
    summary: 'The history is not being saved.',
    remedy:
      'Make the data directory and history.db writable, and restart the proxy. Until then, do not rename scopes.',
  },
  historyReset: {
    severity: 'note',
    summary: 'Earlier history is missing.',
    remedy:
      'If this happens again, check the disk of the data directory. This note ends after 26 hours.',
    expires: true,
  },
  adminSocketMissing: {
    severity: 'warning',
    summary: 'The admin socket is missing.',
    remedy:
      'Give this proxy a writable data directory of its own, and restart it. Fencing is not affected.',
  },
  adminSocketShared: {
    severity: 'note',
    summary: 'Other users may be able to open the admin socket.',
    remedy: "Let only the proxy's user enter the data directory.",
  },
  dataFolderLate: {
    severity: 'warning',
    summary: 'The data directory does not respond.',
    remedy: 'Check its disk. The admin socket opens as soon as the directory responds.',
  },
  tracesLost: {
    severity: 'warning',
    summary: 'Traces cannot be exported.',
    remedy: 'Check the collector, and its address. This ends with the next successful export.',
    expires: true,
  },
} as const satisfies Record<string, Rule>

export type ConditionCode = keyof typeof CONDITIONS

interface Line {
  readonly event: string
  readonly [field: string]: unknown
}

interface Details {
  /** Distinguishes conditions with the same code, such as those of two files. */
  readonly subject?: string | undefined
  /** The text for `status`. Set it if the message is incomplete without the line's fields. */
  readonly cause?: string
  /** The command that fixes the problem, if that command depends on the cause. */
  readonly command?: string | undefined
  /** When the problem began. By default, when the condition was first raised. */
  readonly since?: number
  /** Logs the line. By default, the line is logged as a plain warning. */
  readonly write?: (line: Line, message: string) => void
}

/** Pass this as `write` if the line has already been logged. */
export const ALREADY_LOGGED = (): void => undefined

/** Raises and clears conditions. It must not reject. */
type Check = () => void | Promise<void>

interface Raised {
  readonly code: ConditionCode
  readonly condition: Condition
  readonly endsAt: number
}

export class Conditions {
  readonly log: Log
  readonly #raised = new Map<string, Raised>()
  /** Maps each check to its run in progress, if any. A check that hangs is not started again. */
  readonly #checks = new Map<Check, Promise<void> | undefined>()

  constructor(log: Log) {
    this.log = log
  }

  /** Logs the line, and reports the condition until it is cleared. */
  raise(code: ConditionCode, line: Line, message: string, details: Details = {}): void {
    const { subject = '', cause = message, command, write } = details
    if (write === undefined) this.log.warn(line, message)
    else write(line, message)
    const { expires, ...definition }: Rule = CONDITIONS[code]
    const [key, now] = [`${code} ${subject}`, Date.now()]
    const since = details.since ?? this.#raised.get(key)?.condition.since ?? now
    const condition = { event: line.event, code, ...definition, cause, command, since }
    this.#raised.set(key, { code, condition, endsAt: expires ? now + NIGHTLY_MS : Infinity })
  }

  /** Clears one condition or, without a `subject`, all conditions with this code. */
  clear(code: ConditionCode, subject?: string): void {
    if (subject !== undefined) this.#raised.delete(`${code} ${subject}`)
    else
      for (const [key, raised] of this.#raised) if (raised.code === code) this.#raised.delete(key)
  }

  /** Runs `check` at each `refresh`, until the returned function is called. */
  addCheck(check: Check): () => void {
    this.#checks.set(check, undefined)
    return () => void this.#checks.delete(check)
  }

  /** Runs the checks, and waits for them at most `withinMs`. */
  async refresh(withinMs: number): Promise<void> {
    const runs = [...this.#checks].map(([check, running]) => running ?? this.#run(check))
    await within(
      monotonicClock,
      withinMs,
      Promise.all(runs).then(() => undefined),
    )
  }

  #run(check: Check): Promise<void> {
    const running = Promise.resolve(check()).finally(() => {
      if (this.#checks.has(check)) this.#checks.set(check, undefined)
    })
    this.#checks.set(check, running)
    return running
  }

  list(): Condition[] {
    const now = Date.now()
    return [...this.#raised.values()].flatMap(({ condition, endsAt }) =>
      now < endsAt ? condition : [],
    )
  }
}
