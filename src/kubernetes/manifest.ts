/** Injects into manifests before they reach a cluster. Pure. */
import { Cluster, isFenced, labels, relate, type Relations, type Service } from './audit/cluster.ts'
import { isDenied } from './inject/denial.ts'
import type { Path } from './model/jsonpatch.ts'
import { fixEgress, fixPolicy, fixService } from './audit/fixes.ts'
import { parseDocuments, printObject } from './model/objects.ts'
import { decide } from './inject/patch.ts'
import { isTcp, type Pod } from './model/pod.ts'
import { patternWarnings } from './inject/patterns.ts'
import type { Injector } from './inject/settings.ts'
import { takesOverName } from './inject/sidecar.ts'
import {
  isMapping,
  itemsOf,
  nameOf,
  readManifest,
  readTemplate,
  warningsOf,
} from './inject/workload.ts'

export type Result =
  | {
      readonly kind: 'injected'
      /** Every document. Those without a Pod that asks for a fence are unchanged. */
      readonly yaml: string
      readonly warnings: readonly string[]
    }
  /** If any object is refused, there is no output: the others must not be applied without it. */
  | { readonly kind: 'refused'; readonly reasons: readonly string[] }
  | { readonly kind: 'unreadable'; readonly errors: readonly string[] }

export function injectManifests(text: string, injector: Injector): Result {
  const parsed = parseDocuments(text)
  if ('errors' in parsed) return { kind: 'unreadable', errors: parsed.errors }
  const report: Report = { warnings: [], reasons: [], errors: [], unsteered: new Map() }
  const before = parsed.documents.map((document): unknown => document.toJS())
  const named = namePorts(before, injector, report)
  const injected = named.map((object) => injectObject(object, injector, report))
  const after = report.errors.length > 0 ? before : fixObjects(injected, injector, report)
  if (report.errors.length > 0) return { kind: 'unreadable', errors: report.errors }
  if (report.reasons.length > 0) return { kind: 'refused', reasons: report.reasons }
  const texts = parsed.documents.map((document, index) => {
    if (after[index] !== before[index]) return printObject(after[index])
    document.directives.docStart = null
    return document.toString({ lineWidth: 0 })
  })
  return { kind: 'injected', yaml: texts.join('---\n'), warnings: report.warnings }
}

interface Report {
  readonly warnings: string[]
  readonly reasons: string[]
  readonly errors: string[]
  /** The message that lists the steering options, for each object that has not chosen one. */
  readonly unsteered: Map<string, string>
}

interface Change {
  readonly path: Path
  readonly value: unknown
}

/**
 * Names the port of an app that would be refused without a name, if a Service in the same file targets
 * it. `fixObjects` then lets the Service use the name.
 */
function namePorts(objects: readonly unknown[], injector: Injector, report: Report): unknown[] {
  const cluster = new Cluster(injector)
  for (const object of objects) cluster.add(object)
  const relations = relate(cluster)
  const changes = new Map<unknown, Change[]>()
  for (const service of cluster.services) {
    // Clients of a headless Service connect to the Pods themselves.
    if (service.spec.clusterIP === 'None') continue
    const ports = (service.spec.ports ?? []).filter(isTcp)
    for (const { label, source, path, pod } of relations.podsOf(service)) {
      const decision = decide(pod, injector)
      if (!isDenied(decision) || decision.nameless === undefined) continue
      const { number, path: place } = decision.nameless
      const isTargeted = ports.some(({ port, targetPort }) => (targetPort ?? port) === number)
      if (!isTargeted || changes.has(source)) continue
      // A common name such as `http` could attract traffic from Services that are meant for other Pods.
      const name = `http-${number}`
      changes.set(source, [{ path: [...path, ...place, 'name'], value: name }])
      report.warnings.push(
        `${label}: port ${number} had no name, and is called ${name} now; Pods that already run get no traffic until they are replaced`,
      )
      // If a Service cannot use the new name, the Pod is still refused, regardless of its steering.
      report.unsteered.set(label, decision.reason)
    }
  }
  return objects.map((object) => applyChanges(object, changes))
}

/** Returns the object with its Pods fenced, or `value` itself if there is nothing to change. */
function injectObject(value: unknown, injector: Injector, report: Report): unknown {
  const read = readManifest(value)
  if ('error' in read) {
    report.errors.push(read.error)
    return value
  }
  const { object } = read
  const items = itemsOf(object)
  if (items !== undefined) {
    const injected = items.map((item) => injectObject(item, injector, report))
    return injected.some((item, i) => item !== items[i]) ? { ...object, items: injected } : value
  }
  const name = nameOf(object)
  const template = readTemplate(object)
  if (template.kind === 'none') {
    // Text in a ConfigMap has its quotes escaped, so it does not count.
    if (JSON.stringify(object.spec ?? null).includes(`"${injector.prefix}/inject":"true"`)) {
      report.warnings.push(
        `${name}: not fenced: its Pods are made by another program, so only the injector's webhook can fence them`,
      )
    }
    return value
  }
  if (template.kind === 'invalid') {
    report.errors.push(`${name}: ${template.error}`)
    return value
  }
  const decision = decide(template.pod, injector, template.claimTemplates)
  if (decision.kind === 'denied') {
    report.reasons.push(`${name}: ${decision.reason}`)
    return value
  }
  if (decision.warning !== undefined) report.warnings.push(`${name}: ${decision.warning}`)
  const pod = decision.kind === 'injected' ? decision.pod : template.pod
  report.warnings.push(...patternWarnings(pod).map((warning) => `${name}: ${warning}`))
  for (const { about, message } of warningsOf(object, template.pod, decision, injector)) {
    // Both are about the webhook, which has nothing to do for a Pod that is fenced here.
    if (about !== 'missing-label' && about !== 'refused')
      report.warnings.push(`${name}: ${message}`)
  }
  if (decision.kind === 'ignored' || decision.patch.length === 0) return value
  if (decision.unsteered !== undefined) report.unsteered.set(name, decision.unsteered)
  if (displacesPullSecrets(template.pod, decision.pod)) {
    report.warnings.push(
      `${name}: it has imagePullSecrets now, so the pull secrets of its ServiceAccount no longer apply; if the other images need them, add them to the manifest`,
    )
  }
  return replaceAt(object, template.path, decision.pod)
}

/** Only a Pod without pull secrets inherits those of its ServiceAccount. In the webhook it already has them. */
function displacesPullSecrets(before: Pod, after: Pod): boolean {
  const count = (pod: Pod) => pod.spec.imagePullSecrets?.length ?? 0
  return count(before) === 0 && count(after) > 0
}

/** Fixes the Services and NetworkPolicies that the fences in the same file have broken. */
function fixObjects(objects: readonly unknown[], injector: Injector, report: Report): unknown[] {
  const cluster = new Cluster(injector)
  for (const object of objects) cluster.add(object)
  report.errors.push(...cluster.errors)
  const relations = relate(cluster)
  const changes = new Map<unknown, Change[]>()

  for (const service of cluster.services) {
    reportHeadless(service, relations, report)
    const found = fixService(service, relations)
    const ours = found.filter(({ past }) => past.some(({ fence }) => takesOverName(fence)))
    for (const { target, value, past } of ours) {
      const now = `now has targetPort ${value ?? ''}: ${target} bypasses the fence of ${labels(past)}` // prettier-ignore
      const not = `targetPort ${target} bypasses the fence of ${labels(past)}, and no other value suits all Pods behind it; give the port one name in all of them, and use that`
      // A user who chose this steering explicitly gets a warning instead of a refusal.
      const isChosen = !past.some(({ label }) => report.unsteered.has(label))
      const lines = value === undefined && !isChosen ? report.reasons : report.warnings
      lines.push(`${service.label}: ${value === undefined ? not : now}`)
    }
    changes.set(service.source, ours.filter(({ value }) => value !== undefined)) // prettier-ignore
  }
  for (const policy of cluster.policies) {
    const { label, source } = policy
    const found = fixPolicy(policy, relations)
    const ours = found.filter(({ blocked }) => blocked.some(({ fence }) => takesOverName(fence)))
    for (const { added, removed, kept, blocked } of ours) {
      const instead = removed.length === 0 ? '' : ` instead of ${removed.join(', ')}`
      const why = `where clients of ${labels(blocked)} connect`
      report.warnings.push(
        `${label}: now allows port ${added.join(', ')}${instead}, ${why}${kept === undefined ? '' : `; ${kept}`}`,
      )
    }
    const egress = fixEgress(policy, cluster.policies, relations)
    const ourEgress = egress.filter(({ blocked }) =>
      blocked.some(({ fence }) => takesOverName(fence)),
    )
    for (const { added, blocked } of ourEgress) {
      report.warnings.push(
        `${label}: now allows egress to port ${added.join(', ')}, where they reach ${labels(blocked)}`,
      )
    }
    changes.set(source, [...ours, ...ourEgress])
  }
  return objects.map((object) => applyChanges(object, changes))
}

/** Clients of a headless Service connect to the Pods directly, so changing the Service cannot reroute them. */
function reportHeadless(service: Service, relations: Relations, report: Report): void {
  if (service.spec.clusterIP !== 'None') return
  const numbers = (service.spec.ports ?? []).map(({ port }) => port)
  for (const { label, fence } of relations.podsOf(service).filter(isFenced)) {
    const { openPort } = fence
    if (openPort === undefined || !numbers.includes(openPort) || !takesOverName(fence)) continue
    const passed = `${label}: clients of the headless ${service.label} connect to port ${openPort} of the Pod itself, bypassing the fence`
    const choices = report.unsteered.get(label)
    if (choices === undefined) report.warnings.push(passed)
    else report.reasons.push(`${passed}; ${choices}`)
  }
}

/** Returns the object with its changes, or `value` itself if there are none. */
function applyChanges(value: unknown, changes: ReadonlyMap<unknown, readonly Change[]>): unknown {
  if (isMapping(value) && Array.isArray(value.items)) {
    const items: readonly unknown[] = value.items
    const changed = items.map((item) => applyChanges(item, changes))
    return changed.some((item, i) => item !== items[i]) ? { ...value, items: changed } : value
  }
  return (changes.get(value) ?? []).reduce(
    (object, { path, value: wanted }) => replaceAt(object, path, wanted),
    value,
  )
}

function replaceAt(object: unknown, [key, ...rest]: Path, value: unknown): unknown {
  if (key === undefined) return value
  if (Array.isArray(object)) {
    return object.map((item: unknown, i) => (i === key ? replaceAt(item, rest, value) : item))
  }
  return isMapping(object) ? { ...object, [key]: replaceAt(object[key], rest, value) } : object
}
