/**
 * Runs one test file with Stryker's hook and ours. Node's `--import` would also load them in every thread and forked
 * process. Those need none of them, and may run as a user who cannot read Stryker's files.
 */
import { pathToFileURL } from 'node:url'
import './children.ts'
import './fail-fast.ts'

for (const file of process.argv.splice(2)) await import(pathToFileURL(file).href)
