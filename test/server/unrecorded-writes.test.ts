import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { History, RecordFile } from '../../src/evidence/history/history.ts'
import { SAVED_ROUTES } from '../../src/evidence/marks/saved-routes.ts'
import { SavedState } from '../../src/evidence/marks/saved-state.ts'
import {
  UnrecordedWrites,
  type UnrecordedDependencies,
} from '../../src/server/unrecorded-writes.ts'

const ROUTES = {
  names: {},
  routes: [],
  tokenHeader: 't',
  since: 0,
  observing: [],
  observedUntil: {},
}

for (const hasStopped of [false, true]) {
  test(`a slow history gets ${hasStopped ? 'no note after a clean stop' : 'the note late'}`, async () => {
    const saves: string[] = []
    let respond: (text: string) => void = () => undefined
    const loaded = new Promise<string>((resolve) => (respond = resolve))
    const records: RecordFile = {
      load: () => loaded,
      save: (_, text) => Promise.resolve(void saves.push(text)),
    }
    const withoutSession = {
      settings: () => ({ announced: { unfenced: {} } }),
      replica: { isValid: false },
    } as UnrecordedDependencies
    const saved = new SavedState({ records } as History, 'sqlite routes', SAVED_ROUTES)
    const unrecorded = new UnrecordedWrites(withoutSession, saved, ' routes')
    const noted = unrecorded.note()
    if (hasStopped) await unrecorded.withdraw()
    respond(JSON.stringify(ROUTES))
    await noted
    assert.equal(saves.length, hasStopped ? 0 : 1)
  })
}
