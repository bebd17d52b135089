import assert from 'node:assert/strict'
import { chmod, chown, mkdir, stat } from 'node:fs/promises'
import http from 'node:http'
import net from 'node:net'
import path from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { IContainer } from 'kubernetes-models/v1/Container'
import type { IPod } from 'kubernetes-models/v1/Pod'
import type { IProbe } from 'kubernetes-models/v1/Probe'
import type { KubernetesObject } from '../../deploy/objects.ts'
import { runContainer, type Bind, type RunningContainer } from './container.ts'
import type { Node } from './kubelet.ts'
import type { Allowed, PodNetwork } from './pod-network.ts'
import { makeVolumes, readData } from './volumes.ts'

export interface RunningPod {
  readonly name: string
  readonly ip: string
  readonly labels: Readonly<Record<string, string>>
  /** The containers by name, as they run now. */
  readonly containers: ReadonlyMap<string, RunningContainer>
  /** Allows only these inbound connections; undefined allows all. */
  restrict(allowed: readonly Allowed[] | undefined): Promise<void>
  /** Gives the containers the Pod's grace period to end, then removes the Pod from the API server. */
  stop(): Promise<void>
  /** Ends all at once, when the node itself ends. */
  kill(): Promise<void>
  /** Resolves when nothing of the Pod runs any more. */
  readonly ended: Promise<void>
}

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

export async function runPod(
  node: Node,
  network: PodNetwork,
  pod: KubernetesObject & IPod,
  failures: string[],
): Promise<RunningPod> {
  const { api, namespace } = node
  const { name, uid = '' } = pod.metadata
  const target = `/api/v1/namespaces/${namespace}/pods/${name}`
  const spec = pod.spec ?? assert.fail('a Pod has a spec')
  const sidecars = spec.initContainers ?? []
  for (const { restartPolicy } of sidecars) {
    assert.equal(restartPolicy, 'Always', 'this kubelet knows only sidecars as init containers')
  }
  const address = await network.add()
  const volumes = await makeVolumes(api, namespace, path.join(node.folder, uid), pod)
  const containers = new Map<string, RunningContainer>()
  const ready = new Set<string>()
  const restarts = new Map<string, number>()
  let isStopping = false

  const send = async (phase: 'Running' | 'Succeeded') => {
    const status = (isTrue: boolean) => (isTrue ? 'True' : 'False')
    const isReady = status(ready.size === spec.containers.length + sidecars.length)
    const types = { PodScheduled: 'True', Initialized: 'True', ContainersReady: isReady, Ready: isReady } // prettier-ignore
    const statusOf = ({ name, image = '' }: IContainer) => ({
      ...{ name, image, imageID: image, ready: ready.has(name) },
      restartCount: restarts.get(name) ?? 0,
      state: phase === 'Running' ? { running: {} } : { terminated: { exitCode: 0 } },
    })
    await api.patch(`${target}/status`, {
      status: {
        ...{ phase, podIP: address.ip, podIPs: [{ ip: address.ip }] },
        conditions: Object.entries(types).map(([type, status]) => ({ type, status })),
        containerStatuses: spec.containers.map(statusOf),
        initContainerStatuses: sidecars.map(statusOf),
      },
    })
  }
  let reported = Promise.resolve()
  /** One after the other, or an older state could be the last to arrive. */
  const report = (phase: 'Running' | 'Succeeded' = 'Running') => {
    reported = reported.catch(() => undefined).then(() => send(phase))
    return reported
  }
  const setReady = async (container: string, isReady: boolean) => {
    if (isReady === ready.has(container)) return
    if (isReady) ready.add(container)
    else ready.delete(container)
    if (!isStopping) await report()
  }

  /**
   * Runs a container, and runs it again whenever it has ended, unless it was meant to. `started` is called when its
   * startup probe has succeeded.
   */
  const keepRunning = async (container: IContainer, started: () => void) => {
    const isMeantToEnd = (container.restartPolicy ?? spec.restartPolicy) !== 'Always'
    for (let runs = 0; !isStopping; runs++) {
      restarts.set(container.name, runs)
      const settings = await settingsOf(node, address, volumes, pod, container)
      const running = await runContainer(settings)
      containers.set(container.name, running)
      const asks = (probe: IProbe) => succeeds(probe, container, address.ip, network.node)
      const probing = probeAll(container, running, asks, started, (isReady) => setReady(container.name, isReady)) // prettier-ignore
      const ending = await running.ended
      await probing
      if (isStopping || (isMeantToEnd && ending === 0)) break
      failures.push(`${container.name} of ${name} has ended (${ending}): ${running.log.slice(-5).join('\n')}`) // prettier-ignore
      await setReady(container.name, false)
      // A kubelet waits 10 seconds before the second restart.
      if (runs > 0) await pause(1_000)
    }
  }
  const endings = new Map<string, Promise<void>>()
  const mainContainersEnd = () =>
    Promise.all(spec.containers.map(async ({ name }) => endings.get(name)))
  /** Resolves when the container has started, or is over. */
  const start = (container: IContainer) =>
    new Promise<void>((resolve) => {
      endings.set(container.name, keepRunning(container, resolve).finally(resolve))
    })
  /** Each sidecar starts when the one before has started, and the others when all sidecars have. */
  const run = async () => {
    for (const container of sidecars) if (!isStopping) await start(container)
    if (!isStopping) for (const container of spec.containers) void start(container)
    await mainContainersEnd()
    if (isStopping) return
    isStopping = true
    await stopSidecars()
    ready.clear()
    await report('Succeeded')
  }
  /** The last one that started stops first. */
  const stopSidecars = async () => {
    for (const sidecar of sidecars.toReversed()) {
      const running = containers.get(sidecar.name)
      running?.kill('SIGTERM')
      const ending = (await running?.ended) ?? 0
      if (ending !== 0) failures.push(`${sidecar.name} of ${name} did not stop well (${ending})`)
    }
  }
  await report()
  const ended = run()
    .then(() => Promise.all(endings.values()))
    .then(() => network.remove(address))

  const signal = (name: NodeJS.Signals) => {
    for (const container of containers.values()) container.kill(name)
  }
  let restricted: readonly Allowed[] | undefined
  return {
    ...{ name, ip: address.ip, labels: pod.metadata.labels ?? {}, containers, ended },
    async restrict(allowed) {
      if (isStopping || isDeepStrictEqual(allowed, restricted)) return
      restricted = allowed
      await network.restrict(address, allowed)
    },
    async stop() {
      if (isStopping) return
      isStopping = true
      const seconds = spec.terminationGracePeriodSeconds ?? 30
      const overdue = setTimeout(() => signal('SIGKILL'), seconds * 1_000)
      for (const { name } of spec.containers) containers.get(name)?.kill('SIGTERM')
      await mainContainersEnd()
      await stopSidecars()
      await ended
      clearTimeout(overdue)
      await api.ask('DELETE', target, { gracePeriodSeconds: 0, preconditions: { uid } })
    },
    async kill() {
      isStopping = true
      signal('SIGKILL')
      await ended
    },
  }
}

/** What the Pod and the image say of a container. */
async function settingsOf(
  { api, namespace, images, hosts, name: nodeName }: Node,
  { ip, name: network }: { ip: string; name: string },
  volumes: ReadonlyMap<string, string>,
  { metadata, spec }: KubernetesObject & IPod,
  container: IContainer,
) {
  const image = images[container.image ?? ''] ?? assert.fail(`no image ${container.image}`)
  const fields: Record<string, string | undefined> = {
    ...{ 'status.podIP': ip, 'metadata.name': metadata.name, 'metadata.namespace': namespace },
    ...{ 'spec.nodeName': nodeName },
  }
  const env: Record<string, string> = {}
  const expand = (text: string) =>
    text.replace(/\$\$|\$\(([^)]+)\)/g, (all, name?: string) =>
      name === undefined ? '$' : (env[name] ?? all),
    )
  for (const { name, value, valueFrom } of container.env ?? []) {
    const { fieldRef, secretKeyRef, configMapKeyRef, ...unknown } = valueFrom ?? {}
    assert.deepEqual(unknown, {}, `this kubelet does not know where ${name} comes from`)
    if (fieldRef) env[name] = fields[fieldRef.fieldPath] ?? assert.fail(fieldRef.fieldPath)
    else if (secretKeyRef ?? configMapKeyRef) {
      const { key, name: from = '' } = secretKeyRef ?? configMapKeyRef ?? assert.fail()
      const data = await readData(api, namespace, secretKeyRef ? 'secrets' : 'configmaps', from)
      env[name] = data[key] ?? assert.fail(`${from} has no ${key}`)
    } else env[name] = expand(value ?? '')
  }
  assert.equal(container.envFrom, undefined, 'this kubelet does not know envFrom')

  const mounts: Bind[] = [...image.files]
  for (const { name, mountPath, subPath, readOnly = false } of container.volumeMounts ?? []) {
    const volume = volumes.get(name) ?? assert.fail(`no volume ${name}`)
    const source = path.join(volume, subPath ?? '')
    if ((await mkdir(source, { recursive: true })) !== undefined) {
      // The new folder gets the rights of the volume.
      const { mode, gid } = await stat(volume)
      await chown(source, 0, gid)
      await chmod(source, mode)
    }
    mounts.push({ source, target: mountPath, readOnly })
  }
  const rights = { ...spec?.securityContext, ...container.securityContext }
  const { runAsUser: uid = 0, runAsGroup: gid = 0, fsGroup } = { fsGroup: undefined, ...rights }
  return {
    ...{ network, mounts, env: { ...image.env, ...env }, workingFolder: image.workingFolder },
    command: [...(container.command ?? image.entrypoint), ...(container.args ?? [])].map(expand),
    user: { uid, gid, groups: fsGroup === undefined ? [] : [fsGroup] },
    readOnly: container.securityContext?.readOnlyRootFilesystem ?? false,
    hosts: [
      '127.0.0.1 localhost',
      `${ip} ${metadata.name}`,
      ...Object.entries(hosts).map((entry) => entry.reverse().join(' ')),
    ],
  }
}

/** Asks the container's probes until it has ended. */
async function probeAll(
  { startupProbe, readinessProbe, livenessProbe }: IContainer,
  running: RunningContainer,
  succeeds: (probe: IProbe) => Promise<boolean>,
  started: () => void,
  setReady: (isReady: boolean) => Promise<void>,
): Promise<void> {
  /** Tells of each outcome that counts, until `told` returns true or the container has ended. */
  const follow = async (probe: IProbe, told: (passes: boolean) => Promise<boolean>) => {
    let failures = 0
    let hasPassed = false
    while (!running.isOver()) {
      const passes = await succeeds(probe)
      failures = passes ? 0 : failures + 1
      hasPassed ||= passes
      const counts = passes || failures >= (probe.failureThreshold ?? 3)
      if (counts && (await told(passes))) return
      // The first success is noticed sooner than by a kubelet, to save time.
      const waitMs = hasPassed ? (probe.periodSeconds ?? 10) * 1_000 : 250
      await Promise.race([pause(waitMs), running.ended])
    }
  }
  if (startupProbe) await follow(startupProbe, async (passes) => passes)
  started()
  const live = async (passes: boolean) => {
    if (!passes) running.kill('SIGTERM')
    return Promise.resolve(!passes)
  }
  await Promise.all([
    readinessProbe === undefined
      ? setReady(true)
      : follow(readinessProbe, async (passes) => {
          await setReady(passes)
          return false
        }),
    livenessProbe && follow(livenessProbe, live),
  ])
}

/** Asks once, from the node, as a kubelet does. */
function succeeds(
  { httpGet, tcpSocket, timeoutSeconds = 1 }: IProbe,
  { name, ports }: IContainer,
  host: string,
  localAddress: string,
): Promise<boolean> {
  const { port: reference } = httpGet ?? tcpSocket ?? assert.fail('this kubelet knows httpGet and tcpSocket') // prettier-ignore
  const port =
    typeof reference === 'number'
      ? reference
      : ports?.find((one) => one.name === reference)?.containerPort
  assert.ok(port, `${name} declares no port ${reference}`)
  const to = { host, port, localAddress }
  return new Promise((resolve) => {
    const signal = AbortSignal.timeout(timeoutSeconds * 1_000)
    if (httpGet === undefined) {
      const socket = net.connect({ ...to, signal }, () => socket.end())
      socket.on('connect', () => resolve(true)).on('error', () => resolve(false))
      return
    }
    http
      .get({ ...to, path: httpGet.path ?? '/', agent: false, signal }, (response) => {
        response.resume()
        resolve((response.statusCode ?? 0) >= 200 && (response.statusCode ?? 0) < 400)
      })
      .on('error', () => resolve(false))
  })
}
