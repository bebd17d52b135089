/**
 * Chooses how the sidecar reaches the app: over TCP, or over a Unix socket in a shared folder.
 * Pure.
 */
import { dirname } from 'node:path/posix'
import { appUrl } from './app-address.ts'
import type { AppPort } from './app-port.ts'
import { deny, isDenied, type Denied } from './denial.ts'
import { isWithin, type Container, type Mount, type Pod, type Volume } from '../model/pod.ts'
import type { PodSettings } from './settings.ts'
import { APP_FOLDER, SOCKET_VOLUME } from './sidecar.ts'
import { addEmptyDir, hasKind } from './volumes.ts'

export interface Upstream {
  /** In the syntax of `--upstream`. */
  readonly url: string
  /** The sidecar's mount of the socket's folder, if the app listens on a socket. */
  readonly sidecarMount: Mount | undefined
  /** The app's mount of that folder, if it does not have one yet. */
  readonly appMount: Mount | undefined
  /** The socket's volume, if the Pod does not have it yet. */
  readonly added: readonly Volume[]
}

/** `port` is where the app listens, unless it has a socket. */
export function chooseUpstream(
  pod: Pod,
  wanted: PodSettings,
  app: AppPort,
  port: number,
): Upstream | Denied {
  const socket = wanted['app-socket']
  if (socket === undefined) {
    const url = appUrl(wanted['app-address'], port)
    return { url, sidecarMount: undefined, appMount: undefined, added: [] }
  }
  const present = findMount(app.container, dirname(socket))
  if (present !== undefined) {
    return checkMount(pod, app.container, present) ?? reach(socket, present)
  }
  const volume = addEmptyDir(pod.spec.volumes ?? [], SOCKET_VOLUME)
  if (isDenied(volume)) return volume
  const appMount = { name: volume.name, mountPath: dirname(socket) }
  return { ...reach(socket, appMount), appMount, added: volume.added }
}

/** The innermost mount that contains `folder`. */
function findMount({ volumeMounts }: Container, folder: string): Mount | undefined {
  return (volumeMounts ?? [])
    .filter(({ mountPath }) => isWithin(folder, mountPath))
    .sort((a, b) => b.mountPath.length - a.mountPath.length)[0]
}

/**
 * Refuses a mount that cannot hold the socket. The app must be able to write to it, the sidecar
 * must be able to mount it, and no other Pod may reach it.
 */
function checkMount(pod: Pod, { name }: Container, mount: Mount): Denied | undefined {
  const { mountPath } = mount
  if (mount.readOnly === true) {
    return deny(
      `container ${name} mounts ${mountPath} read-only, and cannot make its socket there`,
      'remove readOnly from the mount, or choose another folder for app-socket',
    )
  }
  if (mount.subPathExpr) {
    return deny(
      `container ${name} mounts ${mountPath} with subPathExpr, and the sidecar does not have its variables`,
      'use subPath, or choose another folder for app-socket',
    )
  }
  const volume = pod.spec.volumes?.find((one) => one.name === mount.name)
  if (volume !== undefined && hasKind(volume, 'emptyDir')) return undefined
  return deny(
    `container ${name} mounts volume ${mount.name} at ${mountPath}, and only an emptyDir keeps the app's socket to this Pod`,
    'choose another folder for app-socket, or make the volume an emptyDir',
  )
}

/**
 * Returns the upstream for a socket in `mount`. The sidecar mounts the app's volume at a separate
 * path, so that it hides none of the proxy's files.
 */
function reach(socket: string, mount: Mount): Upstream {
  const within = socket.slice(mount.mountPath.replace(/\/+$/, '').length)
  return {
    url: `unix:${APP_FOLDER}${within}`,
    // A read-only mount lets the proxy connect, but not replace the socket.
    sidecarMount: { ...mount, mountPath: APP_FOLDER, readOnly: true },
    appMount: undefined,
    added: [],
  }
}
