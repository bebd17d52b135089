import {
  copyCases,
  IF_UNFINISHED,
  IS_BACKUP,
  WHY_NO_COPY,
  type CopyKind,
} from '../../model/copy-advice.ts'
import type { Explanation } from '../../base/explanation.ts'
import {
  NO_STORE_REMEDY,
  noStoreCases,
  RESUME_IN_LINE,
  WHY_NO_STORE,
} from '../../model/no-store-advice.ts'
import { quoted } from '../../base/shell.ts'
import { NoStoreError } from './store.ts'

/** The explanation of a `NoStoreError`. `name` is from `nameOfStore`, `expiry` from `describeExpiry`. */
export function describeNoStore(name: string, expiry?: string): Explanation {
  const fact = `there is no store ${name}${expiry === undefined ? '' : `, and ${expiry}`}`
  return {
    fact,
    notes: [WHY_NO_STORE],
    cases: noStoreCases(),
    oneLine: [`${fact}. `, ...NO_STORE_REMEDY],
  }
}

/** The store's file is a copy. `restore` and `store resume` make it a store again. */
export class CopyError extends NoStoreError {
  readonly copy: CopyKind

  constructor(copy: CopyKind, why: Explanation) {
    super(why)
    this.copy = copy
  }
}

/** The explanation of a `CopyError`. */
export function describeCopy(copy: CopyKind, path: string): Explanation {
  const what = copy === 'backup' ? `${IS_BACKUP}, so it` : 'was migrated to a shared store, and'
  const fact = `the file ${path} ${what} is not used as a store`
  const remedy =
    copy === 'backup'
      ? `${IF_UNFINISHED}, repeat it. Otherwise run`
      : 'Use the shared store instead. To go back to the file, stop all replicas for good, and run'
  return {
    fact,
    notes: [WHY_NO_COPY[copy]],
    cases: copyCases(copy, quoted(path)),
    oneLine: [`${fact}. ${WHY_NO_COPY[copy]} ${remedy} `, ...RESUME_IN_LINE],
  }
}
