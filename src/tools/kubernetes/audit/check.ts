/**
 * Audits manifests, or the objects of a cluster. Pure.
 *
 * A manifest's Pods are checked as they would be after injection. Whatever the audit cannot
 * determine is a "doubt", which it reports as not checked, and never as safe.
 */
import type { Injector } from '../inject/settings.ts'
import { SIDECAR } from '../inject/sidecar.ts'
import { configMapsIn } from '../text/config-maps.ts'
import { readObjects, type Input } from '../text/objects.ts'
import { findBypasses } from './bypasses.ts'
import type { AuditFinding } from './finding.ts'
import { LOCK_OUT } from './cautions.ts'
import { Cluster } from './cluster.ts'
import { isFenced } from './subject.ts'
import type { Doubt } from './doubts.ts'
import { findDoubts } from './relation-doubts.ts'
import { describeUnjudgedPorts } from './unjudged.ts'

export type Checked =
  | {
      readonly kind: 'checked'
      /** How many Pods and templates have a fence that enforces. */
      readonly fenced: number
      /** How many have no fence yet, but get an enforcing one if the injector is installed. */
      readonly asking: number
      readonly findings: readonly AuditFinding[]
      /** What is probably wrong, but may be intended. */
      readonly warnings: readonly string[]
      /** What the audit could not determine. */
      readonly doubts: readonly Doubt[]
      /** Lines that list the apps' other open ports. The audit's verdict does not cover those. */
      readonly unjudged: readonly string[]
    }
  | { readonly kind: 'unreadable'; readonly errors: readonly string[] }

export function checkManifests(inputs: readonly Input[], injector: Injector): Checked {
  const cluster = new Cluster(configMapsIn(inputs), injector)
  const errors = readObjects(inputs, (object, place) => cluster.add(object, place))
  if (errors.length > 0) return { kind: 'unreadable', errors }

  const findings = [...cluster.findings]
  for (const subject of cluster.subjects) {
    // For a manifest, a warning has already reported that the injector refuses the Pod.
    if (!subject.asks || !subject.live || isFenced(subject)) continue
    findings.push({
      way: 'missing-sidecar',
      object: subject.label,
      message: `it asks for a fence, but has no container ${SIDECAR} as the injector writes it: make sure that the webhook has failurePolicy: Fail. If the Pod has served workers, stale tokens would pass at a new one, so ${LOCK_OUT}. Otherwise delete the Pod`,
    })
  }
  const fenced = cluster.subjects.filter(isFenced)
  for (const finding of findBypasses(cluster)) findings.push(finding)
  const enforcing = fenced.filter(({ observes }) => !observes)
  const asking = enforcing.filter(({ pendingInjection }) => pendingInjection).length
  const counts = { fenced: enforcing.length - asking, asking }
  return {
    kind: 'checked',
    ...counts,
    findings,
    warnings: cluster.notes,
    doubts: findDoubts(cluster),
    unjudged: describeUnjudgedPorts(cluster),
  }
}
