import type { IPod } from 'kubernetes-models/v1/Pod'
import type { Lifetime } from '../../support/harness.ts'
import type { KubernetesObject } from '../../deploy/objects.ts'
import type { Api } from './api.ts'
import type { Bind } from './container.ts'
import { allowedInto } from './network-policy.ts'
import type { PodNetwork } from './pod-network.ts'
import { runPod, type RunningPod } from './running-pod.ts'

/** A node on which the Pods of one namespace run. */
export interface Node {
  readonly api: Api
  readonly name: string
  readonly namespace: string
  /** Where the Pods' volumes are. */
  readonly folder: string
  readonly images: Readonly<Record<string, Image>>
  /** The cluster's DNS records: addresses by name. */
  readonly hosts: Readonly<Record<string, string>>
}

/** What an image says, and what is in it besides the machine's own programs. */
export interface Image {
  readonly entrypoint: readonly string[]
  readonly env: Readonly<Record<string, string>>
  readonly workingFolder: string
  readonly files: readonly Bind[]
}

export interface Kubelet {
  /** The Pods that run now, by name. */
  readonly pods: ReadonlyMap<string, RunningPod>
  /** Containers that ended though nobody had deleted their Pod, with the end of their log. */
  readonly failures: string[]
}

/**
 * Starts a small kubelet, which is also the scheduler and the network plugin. It runs the Pods as the
 * API server has them: each container is a process with the arguments, variables, files, user and
 * network of its Pod. It reports what the probes say, starts a container again that has ended, and
 * gives deleted Pods their grace period.
 *
 * It knows the parts of a Pod that the tests use, and no others.
 */
export async function startKubelet(t: Lifetime, node: Node, network: PodNetwork): Promise<Kubelet> {
  const { api, namespace } = node
  const pods = new Map<string, RunningPod>()
  const failures: string[] = []

  const sync = async () => {
    const listed = (await api.list(`/api/v1/namespaces/${namespace}/pods`)) as (KubernetesObject & IPod)[] // prettier-ignore
    for (const pod of listed) {
      const { name, deletionTimestamp } = pod.metadata
      if (pod.status?.phase === 'Succeeded') continue
      if (deletionTimestamp !== undefined) void pods.get(name)?.stop()
      else if (!pods.has(name)) {
        await api.bind(pod, node.name)
        const running = await runPod(node, network, pod, failures)
        pods.set(name, running)
        void running.ended.then(() => pods.delete(name))
      }
    }
    const policies = await api.list(`/apis/networking.k8s.io/v1/namespaces/${namespace}/networkpolicies`) // prettier-ignore
    for (const pod of pods.values()) await pod.restrict(allowedInto(pod, policies, pods.values()))
  }
  let isOver = false
  const work = async () => {
    while (!isOver) {
      await sync()
      await new Promise((resolve) => setTimeout(resolve, 250))
    }
  }
  const working = work().catch((error: unknown) => {
    if (!isOver) failures.push(String(error))
  })
  t.after(async () => {
    isOver = true
    await working
    await Promise.all([...pods.values()].map((pod) => pod.kill()))
  })
  return { pods, failures }
}
