/** Prepares a Pod that the first build of 0.1.0 has injected for another injection. */
import type { Injector } from '../inject/settings.ts'
import { findLegacySidecar, SIDECAR } from '../inject/sidecar.ts'
import type { Draft } from '../model/jsonpatch.ts'
import type { Pod } from '../model/pod.ts'

/**
 * Gives that build's sidecar the current name in `draft`, which is a new draft of `pod`. Returns the Pod and the
 * injector to plan with. For a Pod without such a sidecar, they are the given ones.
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
    // The plan refers to its Pod, which must not change with the draft.
    pod: structuredClone(draft.pod),
    // That build's image has the same tag as the other builds of 0.1.0, but would not find its store.
    injector: { ...injector, replacesMirrors: true },
  }
}
