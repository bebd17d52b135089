import type { WorkloadProblem } from '../inject/workload-problems.ts'

/** What the audit knows to be wrong. */
export interface AuditFinding {
  readonly way:
    | WorkloadProblem['about']
    | 'missing-sidecar'
    | 'observing'
    | 'unfenced-endpoint'
    | 'numeric-target-port'
    | 'app-port-targeted'
    | 'second-port'
    | 'headless-service'
    | 'endpoint-at-app-port'
    | 'host-port'
    | 'host-network'
    | 'open-app-port'
    | 'shared-socket'
    | 'not-redirected'
    | 'duplicate-port-name'
    | 'ephemeral-store'
    | 'different-stores'
    | 'same-store'
    /** Not a bypass: clients or other replicas cannot reach the proxy. */
    | 'cut-off'
  /** The object's kind and name, such as `Service orders/web`. */
  readonly object: string
  /** What is wrong, and how to fix it. */
  readonly message: string
  /**
   * Whether the input itself routes writes around a fence, and no annotation asks for that.
   * `inject` refuses such input.
   */
  readonly isCertain?: boolean
}
