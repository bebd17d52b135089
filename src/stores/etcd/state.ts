/**
 * Reads and writes the key `state`: the halt, the floors and the version of the layout. Every
 * commit compares its value, so a new version stops running replicas too.
 *
 * Version 1: `{version, halted, floor}`. A store without the key, or without `version` in it, is of
 * version 1.
 * Version 2, from the first prune on: `{version, halted, floors: {marks, issue}}`.
 */
import * as z from 'zod'
import type { Floors } from '../../core/store/maintenance.ts'
import { StoreError } from '../../core/store/store.ts'
import type { KeyValue } from './etcd_pb.ts'
import { digits, parse, tokenIn, type Keys } from './records.ts'
import { equals, noneSince, put, text, txn, unchanged, type Comparison, type Op } from './txn.ts'

const FIRST_VERSION = 1
const PRUNED_VERSION = 2

/**
 * The value of `floor` in version 2, which stops releases that do not check the version. Such a
 * release ignores new properties, and its `store resume` would undo a halt. But it exits if `floor`
 * is not a number, and prints the first 32 characters of the value.
 */
const NOT_A_NUMBER = ' (pruned: run a newer version)'

/** Only `initialize`, a halt, a resume or the marker of a migration may write a new store's state. */
export const IS_GONE = 'the store has disappeared from etcd while this command was running'

export interface State extends Floors {
  /** Why commits are refused. */
  readonly halted?: string | undefined
}

export function writeState({ halted, floor, issueFloor }: State): string {
  const marks = floor === undefined ? undefined : digits(floor)
  return JSON.stringify(
    issueFloor === undefined
      ? { version: FIRST_VERSION, halted, floor: marks }
      : {
          version: PRUNED_VERSION,
          halted,
          floor: NOT_A_NUMBER,
          floors: { marks, issue: digits(issueFloor) },
        },
  )
}

const token = z.string().transform(tokenIn)
const Versioned = z.object({ version: z.int().positive().default(FIRST_VERSION) })
const First = z.object({ halted: z.string().optional(), floor: token.optional() })
const Pruned = First.omit({ floor: true }).extend({
  floors: z.object({ marks: token.optional(), issue: token }),
})

/** Throws a `StoreError` if the state is damaged, or has an unknown version. */
export function stateOf(row: KeyValue | undefined): State {
  return row === undefined ? {} : readState(text(row.value))
}

/**
 * Checks that the state is still the one that was read as `row`. The revision alone is no proof: a
 * retry may reach another cluster, and etcd reuses revisions after a loss of data.
 */
export function isStill(key: string, row: KeyValue | undefined): Comparison[] {
  if (row === undefined) return [unchanged(key, 0n)]
  return [unchanged(key, row.modRevision), equals(key, row.value)]
}

/**
 * Checks that the store is new. Early releases wrote no state, so a session, the record of one, or a
 * mark counts too. etcd stops at the first false comparison, so it seldom reads a folder.
 */
export function lacksStore(keys: Keys): Comparison[] {
  const folders = [keys.sessions, keys.evicted, keys.marks]
  return [unchanged(keys.state, 0n), ...folders.map((folder) => noneSince(folder, 0n))]
}

/** Gives the store of an early release its state. Succeeds, and does nothing, if the store is new. */
export function addStateUnlessNew(keys: Keys): Op {
  const add = txn([unchanged(keys.state, 0n)], [put(keys.state, writeState({}))])
  return txn(lacksStore(keys), [], [add])
}

function readState(value: string): State {
  const { version } = parse(Versioned, value, 'state')
  if (version === FIRST_VERSION) return parse(First, value, 'state')
  if (version > PRUNED_VERSION) {
    throw new StoreError(
      `a newer version of fencing-proxy has changed the layout in etcd to version ${version}. Run that version or a newer one`,
    )
  }
  const { halted, floors } = parse(Pruned, value, 'state')
  return { halted, floor: floors.marks, issueFloor: floors.issue }
}
