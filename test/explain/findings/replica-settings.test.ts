/** `modes_differ`. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { conclude } from '../../../src/explain/findings/conclude.ts'
import type { Evidence } from '../../../src/explain/findings/evidence.ts'
import { fencingSettingsOf } from '../../../src/explain/routes/fencing-settings.ts'
import { reportOf } from '../../support/explain/concluded.ts'
import { JOBS, Recorded } from '../../evidence/records/recorded.ts'
import { factsOf } from './story.ts'

type Report = Evidence['reports'][number]

const OBSERVED = { routes: [{ path: JOBS, mode: 'observe' }] }

function report(file: object, ageS = 3_600, isReloaded = false): Report {
  const { recorder, settings } = new Recorded(file)
  const { digests } = fencingSettingsOf(settings.config, 0)
  const fencing = { digests, isReloaded, ageMs: ageS * 1_000 }
  return { ...reportOf(recorder.read()), fencing }
}

/** The replicas are `a`, which responds, `b` and `c`. */
function differences(all: Report[]) {
  const reports = all.map((one, i) => (i === 0 ? one : { ...one, replica: 'abc'.charAt(i) }))
  const findings = conclude({ ...new Recorded().evidence(), reports })
  return factsOf(findings, 'modes_differ', 'severity', 'replicas', 'settings')
}

test('replicas that do not fence the same writes are named, with the settings that differ', () => {
  const [same, times] = [report({}), report({ routes: [{ path: JOBS, settle: '1m' }] })]
  const scoped = report({ routes: [{ path: JOBS, scope: '/j/{job}' }] })
  assert.deepEqual(differences([same, same, times]), [])
  assert.deepEqual(differences([same, same, scoped]), [['action', ['c'], ['routes.scope']]])
  assert.deepEqual(differences([scoped, same, report({ leases: true })]), [
    ['action', ['b', 'c'], ['routes.scope', 'leases']],
  ])
})

test('a difference is a warning for two minutes after a reload, or after a replica has joined older ones', () => {
  for (const [own, other, severity] of [
    [report({}), report(OBSERVED, 119, true), 'warning'],
    [report({}), report(OBSERVED, 120, true), 'action'],
    [report({}, 119, true), report(OBSERVED), 'warning'],
    [report({}), report(OBSERVED, 119), 'warning'],
    [report({}), report(OBSERVED, 120), 'action'],
    [report({}, 10), report(OBSERVED, 10), 'action'],
    [report({}, 10), report(OBSERVED, 10, true), 'warning'],
  ] as const)
    assert.equal(differences([own, other])[0]?.[0], severity)
})
