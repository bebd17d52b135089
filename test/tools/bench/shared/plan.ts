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
  write: { warmUpSeconds: 5, seconds: 6 },
  takeover: { warmUpSeconds: 12, seconds: 10 },
  // Replicas leave a finished scope after up to 20 s. That work must have begun before the measurement.
  job: { warmUpSeconds: 30, seconds: 20 },
  growth: { jobsPerSecond: 200, samples: 7 },
}

export type Plan = typeof FULL

const ONE_TURN = { warmUpSeconds: 0, seconds: 0 }

export const QUICK: Plan = {
  scopes: 200,
  finished: 2_000,
  write: ONE_TURN,
  takeover: ONE_TURN,
  job: ONE_TURN,
  growth: { jobsPerSecond: 10, samples: 4 },
}
