/**
 * Containers through which the sidecar reaches its shared store, such as Cloud SQL's proxy or
 * PgBouncer. Pure.
 *
 * A sidecar that stops without its store cannot end its session, so the next owner waits as after a
 * crash. Native sidecars stop in the reverse order of their start, and after all other containers.
 */
import { containersOf, isNative, programOf, type Container, type Pod } from '../model/pod.ts'
import { isOtherSidecar } from './mesh.ts'
import { isMonitor } from './protocol.ts'
import type { SidecarSettings } from './sidecar-settings.ts'
import { REDIRECT, SIDECAR } from './sidecar.ts'

/**
 * How to recognise each store's proxies. The store's address is in a Secret, so only a container's
 * name, image and ports can be used.
 */
const SIGNS = new Map([
  [
    'postgres',
    {
      names: /^((cloud-?sql|alloydb)(-auth)?-proxy|gce-proxy|pgbouncer|pgcat|pgpool|odyssey)$/,
      ports: [5432, 6432],
    },
  ],
  ['etcd', { names: /^etcd(-grpc)?(-proxy|-gateway)?$/, ports: [2379, 23790] }],
])

function servesStore(container: Container, store: string): boolean {
  const signs = SIGNS.get(store)
  if (signs === undefined) return false
  return (
    [container.name, programOf(container)].some((name) => signs.names.test(name)) ||
    (container.ports ?? []).some(({ containerPort }) => signs.ports.includes(containerPort))
  )
}

/**
 * Skips the consecutive native sidecars from `start` on that serve the store, and returns the next
 * index. It skips no other init container, because one that starts before our sidecar is not
 * fenced.
 */
export function skipStoreProxies({ spec }: Pod, start: number, store: string): number {
  let end = start
  for (const [index, container] of (spec.initContainers ?? []).entries()) {
    if (index < start || [SIDECAR, REDIRECT].includes(container.name)) continue
    if (!isNative(container) || !servesStore(container, store)) break
    end = index + 1
  }
  return end
}

/** Warns about containers that may serve the store, and may stop before the sidecar. */
export function storeProxyDoubts(pod: Pod, sidecar: SidecarSettings | undefined): string[] {
  const store = sidecar?.text('store.type') ?? ''
  const [port] = SIGNS.get(store)?.ports ?? []
  if (sidecar === undefined || port === undefined) return []
  return containersOf(pod).flatMap(({ list, index, container }) => {
    const stopsFirst = `container ${container.name} may stop before the sidecar; if it serves the store, new owners then wait as after a crash`
    if (list === 'containers') {
      const remedy = 'make it a native sidecar, and the first init container'
      return servesStore(container, store) ? [`${stopsFirst}: ${remedy}`] : []
    }
    const startsLater = sidecar.list === 'initContainers' && index > sidecar.index
    if (!startsLater || !isNative(container)) return []
    if (isOtherSidecar(container) || isMonitor(container)) return []
    const remedy = `a container that starts before the sidecar is not fenced until then, but if it only serves the store, make it the first init container, and declare port ${port} in it; if it does not serve the store, make it an ordinary container, or ignore this`
    return [`${stopsFirst}; ${remedy}`]
  })
}
