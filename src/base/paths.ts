/**
 * Locates the files that ship with the code. Only this module may use `import.meta.url`: it is one
 * folder below the root both in the sources (`src/base`) and in the bundle (`dist/bundles`).
 */
import { existsSync } from 'node:fs'

/** The entry points of the worker threads. */
export const SQLITE_WORKER = new URL('../stores/sqlite/worker.js', import.meta.url)
export const HISTORY_WORKER = new URL('../evidence/history/worker.js', import.meta.url)

/** The entry point of the process that watches `run`. */
export const RUN_WATCHDOG = new URL('../cli/commands/run/watchdog-program.js', import.meta.url)

/** The folder of the web UI. */
export const PAGE = new URL('../page/', import.meta.url)

/** `package.json` is one level above `dist`, and two above the folder that tests build to. */
const above = new URL('../../package.json', import.meta.url)
export const PACKAGE = existsSync(above) ? above : new URL('../../../package.json', import.meta.url)
