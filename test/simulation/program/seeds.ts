/** Seeds that have found something. A change to the program or to the draws can give a seed another history. */

/** Each of these broke a rule while the program had that fault. */
export const FOUND_FAULTS: Readonly<Record<string, number>> = {
  'a WebSocket message does not settle after an orderly close': 4,
  "a MOVE within one scope ignores the Destination's route": 2,
  'an ambiguous MOVE from an observed route is forwarded': 7,
  'a reload shortens the settle time of a write in flight': 19,
  'a replica announces less settle time than it still owes': 204,
  'a token that another replica has spent is cached as spent': 53,
  'two attempts spend a token under the same id': 95,
  'a lease request runs on the table of a former leader': 186,
  'a new route blocks the leases of unchanged routes': 4,
  'subscribers use the connections of fenced writes': 2,
  'observed writes queue without a limit': 6,
  'a MOVE is judged by the settle of its source alone': 78,
  'an ordinary wait with ten 503s needs action': 33,
  'a queued lease request ignores a reload that merges scopes': 4,
  'a stop closes the port of the only proxy with leases during a slow upload': 102,
}

/** Where the search for each of `DEFECTS` begins. */
export const FOUND_DEFECTS: Readonly<Record<string, number>> = {
  'no-barrier': 3,
  'no-settling': 2,
  'ends-with-client': 26,
  'final-202': 19,
  'final-early-response': 395,
  'final-early-401': 922,
  'open-challenge': 19,
  'final-grpc-timeout': 249,
  'settles-in-first-scope': 123,
  'early-grant': 2,
  'no-yielding': 2,
  'presence-of-newest': 19,
  'early-eviction': 144,
  'settle-lost-at-stop': 6,
  'spent-forgotten': 2,
  'spent-kept': 33,
  'no-buffer': 4,
}
