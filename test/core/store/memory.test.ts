import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { Commit, Committed, RefusedCommit } from '../../../src/core/store/store.ts'
import { creationContract } from '../../support/stores/creation.ts'
import { MemoryStore } from '../../support/stores/memory.ts'
import { storeContract } from '../../support/stores/contract.ts'
import { holdsInRaces } from '../../support/stores/race.ts'

storeContract('in memory', () => {
  const store = new MemoryStore()
  return () => store
})

/** Tells something else than what it has done. */
class Liar extends MemoryStore {
  readonly #tell: (response: Committed, commit: Commit) => Partial<Committed>

  constructor(tell: (response: Committed, commit: Commit) => Partial<Committed>) {
    super()
    this.#tell = tell
  }

  override async commit(commit: Commit): Promise<Committed | RefusedCommit> {
    const response = await super.commit(commit)
    return response.refused === undefined
      ? { ...response, ...this.#tell(response, commit) }
      : response
  }
}

describe('the race of sessions finds a store', () => {
  const finds = (fault: string, store: MemoryStore, message: RegExp) =>
    test(`the race check detects a store ${fault}`, async () => {
      await assert.rejects(holdsInRaces([store, store, store]), ({ cause }: Error) =>
        message.test(String(cause)),
      )
    })

  void finds(
    'that overlooks older owners',
    new Liar(({ raised }) => ({ raised: raised.map((each) => ({ ...each, older: false })) })),
    /nobody older than/,
  )
  void finds('that tells nobody who is wanted', new Liar(() => ({ wanted: [] })), /waits for/)
  void finds(
    'that lets a token be spent twice',
    new Liar(({ raised }) => ({ raised: raised.map((each) => ({ ...each, spent: false })) })),
    /spent twice/,
  )
  void finds(
    'whose takeovers do not know the mark before them',
    new Liar(({ raised }) => ({ raised: raised.map((each) => ({ ...each, from: undefined })) })),
    /the mark before/,
  )
})

creationContract(() => MemoryStore.uninitialized())
