import { fileURLToPath } from 'node:url'

/** The command line as it is delivered. */
export const CLI = fileURLToPath(new URL('../../../dist/cli.js', import.meta.url))
