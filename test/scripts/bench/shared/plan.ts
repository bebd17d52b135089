/** What the benchmark runs, and for how long. */

export const SETUPS = {
  one: { replicas: 1, finished: 1, isRelease: false },
  three: { replicas: 3, finished: 1, isRelease: false },
  ten: { replicas: 10, finished: 1, isRelease: false },
  large: { replicas: 3, finished: 10, isRelease: false },
  releasedOne: { replicas: 1, finished: 1, isRelease: true },
  releasedThree: { replicas: 3, finished: 1, isRelease: true },
}

/** Larger fleets run only jobs, because each replica has to warm up for each kind of work. */
export const MAX_REPLICAS_FOR_WRITES = 3

export const FULL = {
  /** A turn of takeovers is no longer than this, so that two takeovers of a scope never race. */
  scopes: 1_000,
  finished: 30_000,
  write: { turn: 1_000, window: 8, maxWindows: 10, measured: 10 },
  takeover: { turn: 1_000, window: 4, maxWindows: 10, measured: 6 },
  job: { turn: 500, window: 5, maxWindows: 10, measured: 8 },
  growth: { replicas: 3, jobsPerSecond: 100, samples: 6 },
}

export type Plan = typeof FULL

const TWO_TURNS = { turn: 100, window: 0, maxWindows: 0, measured: 2 }

export const QUICK: Plan = {
  scopes: 100,
  finished: 1_000,
  write: TWO_TURNS,
  takeover: TWO_TURNS,
  job: TWO_TURNS,
  growth: { replicas: 1, jobsPerSecond: 10, samples: 4 },
}
