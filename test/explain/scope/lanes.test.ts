import assert from 'node:assert/strict'
import { test } from 'node:test'
import { diagnosisOf } from '../../../src/explain/scope/diagnosis.ts'
import type { ScopeView } from '../../../src/explain/views.ts'
import type { HistoryEntry } from '../../../src/evidence/history/history.ts'
import { LATE, NOW, QUIET, SETTINGS, entry, iso } from '../../support/explain/fixtures.ts'

const time = (at: number) => new Date(at).toTimeString().slice(0, 8)

function lanes(view: ScopeView) {
  return diagnosisOf(view, SETTINGS, NOW).lanes.map(({ isOwner, spans }) => ({
    isOwner,
    spans: spans.map(({ is, from }) => `${is} from ${time(from)}`),
  }))
}

const A = { token: '1', holder: 'A' }

/** A got the lease at 03:11:30. The `later` entries come newest first. */
function after(...later: HistoryEntry[]): ScopeView {
  const history = [...later, entry('03:11:30', { event: 'lease_granted', ...A })]
  return { ...QUIET, scope: '/jobs/17', mark: '1', raisedAt: iso('03:11:30'), history }
}

const RAISED = { mark: '2', raisedAt: iso('03:11:50'), raisedBy: { by: 'root' } }
const RELEASED = entry('03:11:50', { event: 'lease_released', ...A })
const BY_HAND = { token: '2', mark: '1', by: 'root' }
const RAISE = entry('03:11:50', { event: 'raised_by_hand', ...BY_HAND })

const ENDS: Record<string, ScopeView> = {
  'releases its lease': after(RELEASED),
  'lets its lease expire': after(entry('03:11:50', { event: 'lease_expired', ...A })),
  'loses its lease to an operator': {
    ...after(entry('03:11:50', { event: 'released_by_hand', ...BY_HAND }), RELEASED),
    ...RAISED,
  },
  'releases its lease some time before a takeover': {
    ...after(entry('03:12:20', { event: 'lease_granted', token: '2', holder: 'B' }), RELEASED),
    mark: '2',
    raisedAt: iso('03:12:20'),
  },
  'is locked out by a raised mark': { ...after(RAISE), ...RAISED },
  'is locked out by a raised mark that another uses later': {
    ...after(entry('03:12:20', { event: 'write', token: '2' }), RAISE),
    ...RAISED,
  },
}

for (const [name, view] of Object.entries(ENDS)) {
  test(`the timeline ends an ownership when the owner ${name}`, () => {
    assert.deepEqual(lanes(view)[0], {
      isOwner: false,
      spans: ['owns from 03:11:30', 'over from 03:11:50'],
    })
  })
}

test('the holder of the lease is the owner, even if the history has an end of that lease', () => {
  const expired = entry('03:12:20', { event: 'lease_expired', token: '42', holder: 'worker-m' })
  assert.deepEqual(lanes({ ...LATE, history: [expired] }), [
    { isOwner: true, spans: ['owns from 02:52:00'] },
  ])
})

test('a raise that a reset has undone ends no ownership, even if the history lacks the reset', () => {
  const undone = entry('03:11:00', { event: 'raised_by_hand', token: '9999', by: 'root' })
  const view = after()
  assert.deepEqual(lanes({ ...view, history: [...view.history, undone] }), lanes(view))
})
