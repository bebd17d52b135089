/** A scenario scripts one order of events that has once broken a rule. It must hold with any seed. */
import type { Deployment, Setup } from '../deployment.ts'

export interface Scenario {
  readonly setup: Setup
  /** Begins when all replicas run. Rejects if the program misbehaves. Its times are simulated. */
  play(it: Deployment): Promise<void>
}

/** By the behaviour that each checks. */
export type Scenarios = Readonly<Record<string, Scenario>>
