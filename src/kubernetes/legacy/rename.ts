/** Prepares a Pod that the first build of 0.1.0 has injected for another injection. */
import type { Injector } from '../inject/settings.ts'
import { findLegacySidecar, SIDECAR } from '../inject/sidecar.ts'
import type { Draft } from '../model/jsonpatch.ts'
import type { Pod } from '../model/pod.ts'

/**
 * Renames that build's sidecar in `draft`, which must be a new draft of `pod`. Returns the Pod and
 * the injector to plan with. Both are returned unchanged if the Pod has no such sidecar.
 */
export function renameLegacySidecar(
  draft: Draft,
  pod: Pod,
  injector: Injector,
): { readonly pod: Pod; readonly injector: Injector } {
  const legacy = findLegacySidecar(pod)
  if (legacy === undefined) return { pod, injector }
  draft.swap(['spec', legacy.list, legacy.index, 'name'], legacy.container.name, SIDECAR)
  return {
    // A copy, because the plan refers to this Pod, and the draft keeps changing.
    pod: structuredClone(draft.pod),
    // Replace that build's image. It has the same tag as the other builds of 0.1.0, but would not
    // find its store.
    injector: { ...injector, replacesMirrors: true },
  }
}
