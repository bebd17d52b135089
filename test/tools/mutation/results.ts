/** What is known of the mutants of one source file. Each result is stored at once, so a run can be interrupted. */
import { createHash } from 'node:crypto'
import { appendFileSync, existsSync, mkdirSync, readFileSync } from 'node:fs'
import path from 'node:path'

export interface Result {
  /** Stryker numbers the mutants of a source text in the same way in each run. */
  readonly id: string
  readonly status: string
  /** For a survivor: the digests of the test files that have passed with it. */
  readonly passed: readonly string[]
}

export function digestFile(file: string): string {
  return createHash('sha256').update(readFileSync(file)).digest('hex').slice(0, 12)
}

/** The name has the source's digest, so a changed file starts anew. */
export function resultsFile(source: string): string {
  return path.resolve(
    'build/mutation',
    `${source.replaceAll('/', '-')}.${digestFile(source)}.jsonl`,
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

/** A mutant that hangs or crashes a test file counts as killed. */
export function isKilled({ status }: { readonly status: string }): boolean {
  return status !== 'Survived' && status !== 'NoCoverage'
}
