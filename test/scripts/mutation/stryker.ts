/** Runs Stryker on one file. It is installed into the cache on first use, and not by `npm ci`. */
import { createRequire } from 'node:module'
import path from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { npmPackages } from '../../support/packages.ts'

export interface Job {
  readonly source: string
  /** The compiled test files, in the order in which they are tried. */
  readonly tests: readonly { readonly file: string; readonly digest: string }[]
  /** The absolute path of the stored results. */
  readonly results: string
}

interface Position {
  readonly line: number
  readonly column: number
}

export interface Mutant {
  readonly id: string
  readonly status: string
  /** For a kill: the failure of the test. */
  readonly statusReason?: string
  readonly replacement: string
  readonly location: { readonly start: Position; readonly end: Position }
}

interface Core {
  readonly Stryker: new (options: object) => { runMutationTest(): Promise<Mutant[]> }
}

export const SQLITE_THREAD = 'src/stores/sqlite/worker.ts'

const COPIED = [
  'package.json',
  'config/*',
  'build/src/**',
  'build/test/**',
  'docs/**/*.md',
  'test/support/faults/disk.c',
  SQLITE_THREAD,
]

/** Stryker fills in the last two. */
const NODE_ARGS = [
  '--test-reporter=tap',
  'build/test/scripts/mutation/run-test.js',
  '{{hookFile}}',
  '{{testFile}}',
]

const besideThis = (file: string) => fileURLToPath(new URL(file, import.meta.url))

export async function importStryker<T>(name: string): Promise<T> {
  const installed = path.join(await npmPackages('stryker'), 'package.json')
  const file = createRequire(installed).resolve(`@stryker-mutator/${name}`)
  return (await import(pathToFileURL(file).href)) as T
}

/** Stryker works on a copy of the checkout, in the folder `scratch`. Rejects if a test fails without a mutant. */
export async function runStryker(
  job: Job,
  scratch: string,
  concurrency: number,
): Promise<Mutant[]> {
  const { Stryker } = await importStryker<Core>('core')
  const stryker = new Stryker({
    job,
    mutate: [job.source],
    mutator: { excludedMutations: ['StringLiteral'] },
    plugins: [besideThis('plugin.js')],
    testRunner: 'resumable',
    reporters: ['resumable', 'progress-append-only'],
    tap: { testFiles: job.tests.map(({ file }) => file), nodeArgs: NODE_ARGS },
    // Stryker sees what a test reaches only in the test's own thread.
    coverageAnalysis: runsApart(job) ? 'off' : 'perTest',
    // What is not copied, and the exceptions.
    ignorePatterns: ['**', ...COPIED.map((pattern) => `!/${pattern}`), `!/${job.source}`],
    tempDirName: scratch,
    // The copy has no packages yet. Stryker splits the command at spaces, without a shell.
    buildCommand: `node ${besideThis('compile.js').replaceAll(' ', '\\ ')} ${job.source}`,
    disableTypeChecks: false,
    // Stryker would need TypeScript to rewrite this file, which the compiled tests do not read.
    tsconfigFile: '',
    concurrency,
    // A timeout decides nothing, so a busy machine should not cause one.
    timeoutFactor: 2,
    timeoutMS: 20_000,
    dryRunTimeoutMinutes: 20,
    logLevel: 'warn',
    warnings: { unknownOptions: false },
  })
  return (await stryker.runMutationTest()).filter(({ status }) => status !== 'Ignored')
}

/** Whether the tests may run the source in another thread or process. */
function runsApart({ source, tests }: Job): boolean {
  if (/^src\/store\/(sqlite\/|maintenance)/.test(source)) return true
  if (!/^src\/(server|cli|admin)\//.test(source)) return false
  return tests.some(({ file }) => /\.slow\.test\.js$|^build\/test\/system\//.test(file))
}
