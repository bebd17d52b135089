/** Tells a recorder what has happened, and says in short what `conclude` makes of it. */
import assert from 'node:assert/strict'
import type { Finding } from '../../../src/explain/findings/finding.ts'
import type { Outcome } from '../../../src/model/outcome.ts'
import { formatRecords, parseRecords } from '../../../src/evidence/records/stored.ts'
import type { Records } from '../../../src/evidence/records/types.ts'
import { Recorded, type Details } from '../../evidence/records/recorded.ts'

const PAUSE = /^(?<amount>\d+)(?<unit>[smh])$/
const WRITES = /^(?:(?<count>\d+) x )?(?<result>\w+)(?: (?<path>\/\S*))?$/

const UNIT_MS: Readonly<Record<string, number>> = { s: 1_000, m: 60_000, h: 3_600_000 }

const NO_RESPONSE: Readonly<Record<string, Outcome>> = {
  reset: { kind: 'unknown', why: 'reset' },
  timeout: { kind: 'unknown', why: 'timeout' },
  unreachable: { kind: 'unsent', why: 'unreachable' },
}

/**
 * A story is a list of pauses and writes, such as `200, 30s, 9 x missing /files/a`. Each write takes a millisecond,
 * and goes to `/jobs/1` unless it has a path. Its result is the API's status, a key of `NO_RESPONSE`, a refusal, or
 * `waited` for a new owner that gets `busy`.
 */
export function play(it: Recorded, story: string, details: Details = {}): Recorded {
  for (const step of story.split(', ')) {
    const { amount, unit = '' } = PAUSE.exec(step)?.groups ?? {}
    if (amount !== undefined) {
      it.now += Number(amount) * (UNIT_MS[unit] ?? NaN)
      continue
    }
    const { count = 1, result = '', path } = WRITES.exec(step)?.groups ?? assert.fail(step)
    for (let i = 0; i < Number(count); i++) write(it, `PUT ${path ?? '/jobs/1'}`, result, details)
  }
  return it
}

function write(it: Recorded, line: string, result: string, details: Details): void {
  const status = Number(result)
  const outcome: Outcome | undefined =
    status > 0 ? { kind: 'responded', status } : NO_RESPONSE[result]
  if (outcome !== undefined) it.record(line, 'accepted', 'fenced', { outcome, ...details })
  else if (result === 'waited') it.record(line, 'busy', 'refused', { cause: 'barrier_timeout' })
  else it.record(line, result, 'refused', details)
}

/** A new proxy with these settings, after the story. */
export function after(story: string, file?: object): Recorded {
  return play(new Recorded(file), story)
}

export function repeat(count: number, story: string): string {
  return Array.from({ length: count }, () => story).join(', ')
}

/** The findings that are no notes, such as `action writes_failing 20/30 500 at replica 1`. */
export function problems(it: Recorded, ...others: (Recorded | Records)[]): string[] {
  return conclusions(it, ...others)
    .filter(({ severity }) => severity !== 'note')
    .map((one) => {
      const counts = 'reasons' in one ? ` ${one.count}/${one.writes} ${one.reason}` : ''
      const replica = 'replica' in one && one.replica !== undefined ? ` at ${one.replica}` : ''
      return `${one.severity} ${one.kind}${counts}${replica}`
    })
}

function conclusions(it: Recorded, ...others: (Recorded | Records)[]): Finding[] {
  return it.conclude(...others.map((one) => (one instanceof Recorded ? one.recorder.read() : one)))
}

/** The findings of one kind, with only these of their facts. */
export function factsOf(findings: readonly Finding[], kind: Finding['kind'], ...keys: string[]) {
  return findings
    .filter((finding) => finding.kind === kind)
    .map((finding) => keys.map((key) => Reflect.get(finding, key) as unknown))
}

/** `table` has, for each story, the lines that `judge` must return, joined by `; `. */
export function assertEach(
  judge: (story: string) => readonly string[],
  table: Readonly<Record<string, string>>,
): void {
  const judged = Object.keys(table).map((story) => [story, judge(story).join('; ')])
  assert.deepEqual(Object.fromEntries(judged), table)
}

/** The next run, which has read the stored records. */
export function restart(it: Recorded, file?: object): Recorded {
  const next = Object.assign(new Recorded(file), { now: it.now })
  next.recorder.restore(parseRecords(formatRecords(it.recorder.read())) ?? assert.fail())
  return next
}

/** Two replicas with one clock. */
export function replicas(file?: object, otherFile = file): [Recorded, Recorded] {
  const [one, other] = [new Recorded(file), new Recorded(otherFile)]
  Object.defineProperty(other, 'now', { get: () => one.now, set: (now: number) => (one.now = now) })
  return [one, other]
}

export function iso(at: number): string {
  return new Date(at).toISOString()
}
