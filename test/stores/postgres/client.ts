import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { StoreError, type StoreEvents } from '../../../src/core/store/store.ts'
import type { PostgresSettings } from '../../../src/stores/postgres/settings.ts'
import { Replica } from '../../support/stores/session.ts'
import { openPostgres } from '../../support/stores/open.ts'

let names = 0
export const newName = () => `fence_${names++}`

/** A replica's connection to the record, and what it reported. */
export function open(t: TestContext, settings: PostgresSettings) {
  const warnings: string[] = []
  const failures: string[] = []
  const events: StoreEvents = {
    failed: ({ message }) => void failures.push(message),
    warned: (message) => void warnings.push(message),
    died: () => undefined,
  }
  const store = openPostgres(settings, events)
  t.after(() => store.close())
  return { store, warnings, failures }
}

/** Opens a session of a new store. */
export async function join(t: TestContext, settings: PostgresSettings): Promise<Replica> {
  const replica = new Replica(open(t, settings).store)
  await replica.commit({ opens: '' })
  return replica
}

/** The message with which a call fails. */
export async function refusal(call: Promise<unknown>): Promise<string> {
  const error = await call.then(
    () => assert.fail('it succeeded'),
    (reason: unknown) => reason,
  )
  assert.ok(error instanceof StoreError, String(error))
  return error.message
}

/** Whether `attempt` resolves. For polling. */
export function succeeds(attempt: Promise<unknown>): Promise<boolean> {
  return attempt.then(
    () => true,
    () => false,
  )
}
