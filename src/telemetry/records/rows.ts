import type { RouteKey, Row } from './types.ts'

/** Limits for each reason. A sender counts once for each route that it uses. */
export const MAX_SENDERS = 100
export const MAX_PATHS_PER_SENDER = 20

/** Each sender is certain to get this many rows. Further ones come from a share that all senders use. */
export const FIRST_PATHS = 2
export const SHARED_PATHS = 100

/** So many programs of one sender are certain to get a row each, however many paths the others have. */
export const FIRST_USER_AGENTS = 5

/** Finishes a row that is kept, and not only counted. In a flood, few are. */
type Keep = (row: Row) => Row

interface Sender {
  readonly paths: Map<string, Row>
  /** Those of its first rows. */
  readonly userAgents: Set<string | undefined>
  rest: Row | undefined
}

interface Reason {
  readonly senders: Map<string, Sender>
  /** By route: the writes of senders that found no room. */
  readonly rests: Map<string, Row>
  sharedPaths: number
}

/**
 * A bounded table of refused writes. Each reason has its own limits, and each sender its own share of those. No row is
 * displaced by a later one. So a flood cannot hide a job that writes once a night. Writes that find no room are still
 * counted exactly, in a row with `rest`.
 */
export class Rows {
  readonly #reasons = new Map<string, Reason>()

  /** Takes ownership of `row`. */
  add(row: Row, keep: Keep = (same) => same): void {
    const reason = this.#reasonOf(row)
    const sender = row.rest === 'senders' ? undefined : findSender(reason, row)
    if (sender === undefined) {
      const key = routeKey(row)
      reason.rests.set(key, addToRest(reason.rests.get(key), row, 'senders', keep))
    } else if (row.rest !== undefined || !addToPaths(reason, sender, row, keep)) {
      sender.rest = addToRest(sender.rest, row, 'paths', keep)
    }
  }

  /** Removes and returns all rows. */
  take(): Row[] {
    const rows = this.all()
    this.#reasons.clear()
    return rows
  }

  /** Each sender's rows are in the order in which they were added. */
  all(): Row[] {
    return [...this.#reasons.values()].flatMap(({ senders, rests }) => [
      ...[...senders.values()].flatMap(({ paths, rest }) => [
        ...paths.values(),
        ...(rest === undefined ? [] : [rest]),
      ]),
      ...rests.values(),
    ])
  }

  /** Whether a new sender with the reason of `row` would find no room. */
  isFull(row: Row): boolean {
    return this.#reasonOf(row).senders.size >= MAX_SENDERS
  }

  #reasonOf(row: Row): Reason {
    const key = `${row.reason} ${row.handling}`
    let reason = this.#reasons.get(key)
    if (reason === undefined) {
      reason = { senders: new Map(), rests: new Map(), sharedPaths: 0 }
      this.#reasons.set(key, reason)
    }
    return reason
  }
}

export function routeKey({ route, isPass }: RouteKey): string {
  return `${isPass} ${route}`
}

/** Undefined if the sender is new, and there is no room for it. */
function findSender({ senders }: Reason, row: Row): Sender | undefined {
  // A sender's name has no control characters.
  const key = `${row.example.sender}\n${routeKey(row)}`
  const known = senders.get(key)
  if (known !== undefined || senders.size >= MAX_SENDERS) return known
  const sender: Sender = { paths: new Map(), userAgents: new Set(), rest: undefined }
  senders.set(key, sender)
  return sender
}

/** Returns false if the path is new, and there is no room for it. */
function addToPaths(reason: Reason, { paths, userAgents }: Sender, row: Row, keep: Keep): boolean {
  const known = paths.get(pathKey(row))
  if (known !== undefined) {
    addCounts(known, row)
    return true
  }
  const isNewProgram = userAgents.size < FIRST_USER_AGENTS && !userAgents.has(row.example.userAgent)
  if (paths.size >= FIRST_PATHS && !isNewProgram) {
    if (paths.size >= MAX_PATHS_PER_SENDER || reason.sharedPaths >= SHARED_PATHS) return false
    reason.sharedPaths++
  }
  const kept = keep(row)
  paths.set(pathKey(kept), kept)
  if (isNewProgram) userAgents.add(kept.example.userAgent)
  return true
}

function pathKey({ example }: Row): string {
  const { method, path, isUpgrade, hasToken, proxy, userAgent = '' } = example
  return `${method} ${isUpgrade} ${hasToken} ${proxy} ${shapeOf(path)} ${userAgent}`
}

function addToRest(known: Row | undefined, row: Row, rest: Row['rest'], keep: Keep): Row {
  if (known === undefined) return { ...keep(row), rest }
  if (row.until > known.until) {
    const { example, placement } = keep(row)
    known.example = example
    known.placement = placement
  }
  addCounts(known, row)
  return known
}

function addCounts(row: Row, other: Row): void {
  row.count += other.count
  row.since = Math.min(row.since, other.since)
  row.until = Math.max(row.until, other.until)
}

const UUID = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/gi
const HEX = /(?<![0-9a-z%])[0-9a-f]{20,}(?![0-9a-z])/gi
/** A number with leading zeros stays, because routes treat it differently. */
const NUMBER = /(?<![0-9a-z%.])(?:0|[1-9][0-9]*)(?![0-9a-z])/gi

/** The path without its ids: `/jobs/{n}/state`. */
export function shapeOf(path: string): string {
  return path.replace(UUID, '{uuid}').replace(HEX, '{hex}').replace(NUMBER, '{n}')
}
