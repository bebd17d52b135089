/** What is known of the mutants of one source file. Each result is stored at once, so a run can be interrupted. */
import { createHash } from 'node:crypto'
import { appendFileSync, existsSync, mkdirSync, readFileSync } from 'node:fs'
import path from 'node:path'

export type Verdict = 'killed' | 'survived' | 'undecided'

interface Outcome {
  readonly status: string
  /** For a kill: the failure of the test. */
  readonly statusReason?: string | undefined
}

export interface Result extends Outcome {
  /** Stryker numbers the mutants of a source text in the same way in each run. */
  readonly id: string
  /** For a survivor: the digests of the test files that have passed with it. */
  readonly passed: readonly string[]
}

function digestFiles(files: Iterable<string>): string {
  const hash = createHash('sha256')
  for (const file of files) hash.update(readFileSync(file))
  return hash.digest('hex').slice(0, 12)
}

/** Covers the compiled test file, and the test code that it imports. */
export function digestTest(test: string): string {
  const files = new Set([test])
  for (const file of files) {
    for (const [, relative = ''] of readFileSync(file, 'utf8').matchAll(RELATIVE_IMPORT)) {
      const imported = path.join(path.dirname(file), relative)
      if (imported.startsWith('build/test/')) files.add(imported)
    }
  }
  return digestFiles(files)
}

const RELATIVE_IMPORT = /^(?:import|.* from) "(\.[^"]*\.js)";$/gm

/** The name has the source's digest, so a changed file starts anew. */
export function resultsFile(source: string): string {
  return path.resolve(
    'build/mutation',
    `${source.replaceAll('/', '-')}.${digestFiles([source])}.jsonl`,
  )
}

/** The last result of each mutant, by its id. */
export function readResults(file: string): Map<string, Result> {
  const lines = existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : []
  const results = lines.map((line) => JSON.parse(line) as Result)
  return new Map(results.map((result) => [result.id, result]))
}

export function appendResult(file: string, result: Result): void {
  mkdirSync(path.dirname(file), { recursive: true })
  appendFileSync(file, `${JSON.stringify(result)}\n`)
}

/**
 * A busy machine can cause a timeout or a crash too, so these decide nothing. The exception is an endless loop,
 * which Stryker finds by counting.
 */
export function verdictOf({ status, statusReason = '' }: Outcome): Verdict {
  if (status === 'Survived' || status === 'NoCoverage') return 'survived'
  return status === 'Killed' || statusReason.startsWith('Hit limit') ? 'killed' : 'undecided'
}
