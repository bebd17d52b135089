/** Warns of each sidecar with a `shutdownDelay`. Its ConfigMap may come before or after it in the input. Pure. */
import {
  delaySourcesOf,
  fileDelayWarnings,
  variableDelayWarnings,
} from '../inject/shutdown-delay.ts'
import type { Manifest } from '../inject/workload.ts'
import type { Pod } from '../model/pod.ts'

export class Delays {
  readonly #ofVariables: string[] = []
  /** By `NAMESPACE/NAME` of the ConfigMap. */
  readonly #ofFiles = new Map<string, readonly string[]>()
  readonly #mounts: { label: string; namespace: string; name: string }[] = []

  addConfigMap({ metadata, data }: Manifest, namespace: string): void {
    this.#ofFiles.set(`${namespace}/${metadata?.name ?? ''}`, fileDelayWarnings(data))
  }

  addPod(pod: Pod, label: string, namespace: string): void {
    this.#ofVariables.push(...variableDelayWarnings(pod).map((warning) => `${label}: ${warning}`))
    this.#mounts.push(...delaySourcesOf(pod).map((name) => ({ label, namespace, name })))
  }

  warnings(): string[] {
    const ofFiles = this.#mounts.flatMap(({ label, namespace, name }) =>
      (this.#ofFiles.get(`${namespace}/${name}`) ?? []).map(
        (warning) => `${label}: ConfigMap ${name}: ${warning}`,
      ),
    )
    return [...this.#ofVariables, ...ofFiles]
  }
}
