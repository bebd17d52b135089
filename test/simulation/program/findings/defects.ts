/** Proxies whose findings have one deliberate defect each. The rules must find them all. */
import type { RecordFile } from '../../../../src/evidence/history/history.ts'
import { withFacts } from '../../torture/broken/variants.ts'
import type { Defect as ProgramDefect } from '../defects.ts'

export interface Defect extends ProgramDefect {
  /** Wraps the file that keeps the records across a restart. */
  readonly records?: (file: RecordFile) => RecordFile
}

/** A time in ms since 1970. */
const TIME = /\b18\d{11}\b/g

export const DEFECTS: Readonly<Record<string, Defect>> = {
  'failures-unseen': {
    builders: withFacts((facts) => ({ ...facts, status: facts.status && 204 })),
  },
  'slow-writes-unseen': {
    builders: withFacts((facts) => ({ ...facts, upstreamMs: 0 })),
  },
  'all-writes-slow': { builders: withFacts((facts) => ({ ...facts, upstreamMs: 60_000 })) },
  'restart-renews-evidence': {
    records: (file) => ({
      ...file,
      load: async (name) => (await file.load(name))?.replace(TIME, String(Date.now())),
    }),
  },
  'records-forgotten': { records: (file) => ({ ...file, load: () => Promise.resolve(undefined) }) },
}
