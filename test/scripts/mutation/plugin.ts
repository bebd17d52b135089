/**
 * Makes Stryker resumable: a reporter stores each result, and a test runner skips what is known. Stryker's own
 * incremental mode would test every mutant again that a changed test file has killed.
 */
import { importStryker, type Job, type Mutant } from './stryker.ts'
import { appendResult, readResults, verdictOf } from './results.ts'

interface MutantRun {
  readonly activeMutant: { readonly id: string }
  /** The test files that reach the mutant. */
  readonly testFilter?: readonly string[]
}

interface TapRunner {
  dryRun(options: { readonly coverageAnalysis: string }): Promise<object>
  mutantRun(options: MutantRun): Promise<object>
}

interface Tap {
  readonly TapTestRunner: new (options: object, log: object, namespace: string) => TapRunner
  readonly strykerValidationSchema: object
}

const REASON_LENGTH = 200

const tap = await importStryker<Tap>('tap-runner')

function createRunner(options: { job: Job }, log: object): TapRunner {
  const { tests, results } = options.job
  const known = readResults(results)
  const runner = new tap.TapTestRunner(options, log, '__stryker__')
  const dryRun = runner.dryRun.bind(runner)
  // The runner reports coverage even if that is off. Stryker would then skip the mutants that only a thread reaches.
  runner.dryRun = async (settings) => {
    const result = await dryRun(settings)
    return settings.coverageAnalysis === 'off' ? { ...result, mutantCoverage: undefined } : result
  }
  const run = runner.mutantRun.bind(runner)
  runner.mutantRun = async (mutant) => {
    const before = known.get(mutant.activeMutant.id)
    if (before !== undefined && verdictOf(before) === 'killed') {
      return { status: 'killed', killedBy: [], nrOfTests: 0, failureMessage: before.statusReason }
    }
    const reaching = tests.filter(({ file }) => mutant.testFilter?.includes(file) ?? true)
    const untried = reaching.filter(({ digest }) => !before?.passed.includes(digest))
    return run({ ...mutant, testFilter: untried.map(({ file }) => file) })
  }
  return runner
}
createRunner.inject = ['options', 'logger']

function createReporter({ job }: { job: Job }) {
  const passed = job.tests.map(({ digest }) => digest)
  return {
    onMutantTested({ id, status, statusReason }: Mutant) {
      const result = { id, status, statusReason: statusReason?.slice(0, REASON_LENGTH) }
      appendResult(job.results, { ...result, passed: status === 'Survived' ? passed : [] })
    },
  }
}
createReporter.inject = ['options']

export const strykerPlugins = [
  { kind: 'TestRunner', name: 'resumable', factory: createRunner },
  { kind: 'Reporter', name: 'resumable', factory: createReporter },
]

export const { strykerValidationSchema } = tap
