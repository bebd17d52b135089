import { monotonicClock } from '../base/clock.ts'
import { stdoutLog } from '../base/log.ts'
import { Barrier } from '../core/fence/barrier.ts'
import { Seals } from '../core/fence/seal.ts'
import { watchPem } from '../http/net/certificate.ts'
import { createForwarder } from '../core/proxy/upstream/http1/forward.ts'
import { openStore } from '../stores/open.ts'
import { stateFilesIn } from './state-files.ts'
import { openHistory } from '../evidence/history/open.ts'

/** The components that tests replace, for example with broken variants. */
export const BUILDERS = {
  clock: monotonicClock,
  log: (level: string) => stdoutLog(level).log,
  store: openStore,
  barrier: (...args: ConstructorParameters<typeof Barrier>) => new Barrier(...args),
  seals: (...args: ConstructorParameters<typeof Seals>) => new Seals(...args),
  forwarder: createForwarder,
  watchPem,
  history: openHistory,
  stateFiles: stateFilesIn,
}

export type Builders = typeof BUILDERS
