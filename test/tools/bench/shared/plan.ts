/** What the benchmark runs, and for how long. */

export const SETUPS = {
  one: { replicas: 1, finished: 1 },
  three: { replicas: 3, finished: 1 },
  ten: { replicas: 10, finished: 1 },
  large: { replicas: 3, finished: 10 },
}

export const FULL = {
  /** Also the operations in one turn, so that two takeovers of a scope never race. */
  scopes: 1_000,
  finished: 30_000,
  /** Larger fleets run only jobs. */
  maxReplicasForWrites: 10,
  write: { warmUpSeconds: 3, seconds: 5 },
  takeover: { warmUpSeconds: 9, seconds: 7 },
  // Replicas leave a finished scope after up to 20 s. That work must have begun before the measurement.
  job: { warmUpSeconds: 45, seconds: 20 },
  growth: { replicas: 3, jobsPerSecond: 100, samples: 6 },
}

export type Plan = typeof FULL

const ONE_TURN = { warmUpSeconds: 0, seconds: 0 }

export const QUICK: Plan = {
  scopes: 100,
  finished: 1_000,
  maxReplicasForWrites: 3,
  write: ONE_TURN,
  takeover: ONE_TURN,
  job: ONE_TURN,
  growth: { replicas: 1, jobsPerSecond: 10, samples: 4 },
}
