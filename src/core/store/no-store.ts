import type { Explanation } from '../../base/explanation.ts'
import { NO_STORE_REMEDY, noStoreCases, WHY_NO_STORE } from '../../base/no-store-advice.ts'

/** The explanation of a `NoStoreError`. `name` is what `nameOfStore` returns. */
export function describeNoStore(name: string): Explanation {
  const fact = `there is no store ${name}`
  return {
    fact,
    notes: [WHY_NO_STORE],
    cases: noStoreCases((subcommand) => `fencing-proxy ${subcommand}`),
    oneLine: `${fact}. ${NO_STORE_REMEDY}`,
  }
}
