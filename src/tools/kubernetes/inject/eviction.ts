/**
 * Keeps our own volumes from blocking the Cluster Autoscaler, which by default evicts no Pod with
 * an emptyDir. Pure.
 */
import type { Draft } from '../model/jsonpatch.ts'
import type { Container } from '../model/pod.ts'
import type { PodSettings } from './settings.ts'
import { DATA_VOLUME, SOCKET_VOLUME } from './sidecar.ts'

const SAFE_VOLUMES = 'cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes'

/**
 * Annotates our emptyDirs as safe to evict. Does nothing with SQLite: the marks may be on an
 * emptyDir of any name, and an eviction would delete them.
 */
export function allowEviction(draft: Draft, { store }: PodSettings, sidecar: Container): void {
  if (store === 'sqlite') return
  const listed = draft.pod.metadata?.annotations?.[SAFE_VOLUMES] ?? ''
  // The autoscaler splits at commas, and does not trim (cluster-autoscaler/utils/drain/drain.go).
  const names = listed === '' ? [] : listed.split(',')
  const missing = [DATA_VOLUME, SOCKET_VOLUME].filter(
    (name) => sidecar.volumeMounts?.some((mount) => mount.name === name) && !names.includes(name),
  )
  draft.set(['metadata', 'annotations', SAFE_VOLUMES], [...names, ...missing].join(','))
}
