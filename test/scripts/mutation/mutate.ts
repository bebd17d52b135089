/** `npm run mutate`. Exit codes: 0 the run is complete, 1 a file could not be mutated, 2 a wrong argument. */
import { chmodSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { NEAREST_TESTS } from './nearest.ts'
import { digestTest, resultsFile, verdictOf, type Verdict } from './results.ts'
import { runStryker, type Job, type Mutant } from './stryker.ts'

const USAGE = `Usage: npm run mutate -- [--jobs N] [FILE…]

  FILE      a source file in test/scripts/mutation/nearest.ts (default: all of them)
  --jobs N  how many mutants to test at a time (default: one for each core)

A run continues where the last one has ended. Delete build/mutation to start anew.`

const EXCERPT_LENGTH = 70

const NOTES: Readonly<Record<string, string>> = {
  NoCoverage: '  (no test reaches it)',
  Timeout: '  (undecided: a test hangs)',
  RuntimeError: '  (undecided: a test crashes)',
}

const print = (line: string) => void process.stdout.write(`${line}\n`)

/** @throws Error if an argument is wrong */
function readArguments(): { sources: string[]; concurrency: number } {
  const { values, positionals } = parseArgs({
    options: { jobs: { type: 'string' }, help: { type: 'boolean' } },
    allowPositionals: true,
  })
  if (values.help === true) {
    print(USAGE)
    process.exit(0)
  }
  if (!/^[1-9]\d*$/.test(values.jobs ?? '1')) throw new Error('--jobs must be a number above 0.')
  // npm runs its scripts in the root of the checkout, but the user's paths are relative to the shell's folder.
  const shellFolder = process.env['INIT_CWD'] ?? '.'
  const named = positionals.map((file) => path.relative('.', path.resolve(shellFolder, file)))
  const unlisted = named.find((source) => !(source in NEAREST_TESTS))
  if (unlisted !== undefined) throw new Error(`${unlisted} has no row in nearest.ts. Add one.`)
  return {
    sources: named.length > 0 ? named : Object.keys(NEAREST_TESTS),
    concurrency: Number(values.jobs ?? availableParallelism()),
  }
}

/** Call it just before the run. Until then, the source may change, and with it the ids of its mutants. */
function createJob(source: string): Job {
  const files = (NEAREST_TESTS[source] ?? []).map((name) => `build/test/${name}.test.js`)
  const tests = files.map((file) => ({ file, digest: digestTest(file) }))
  return { source, tests, results: resultsFile(source) }
}

function printSurvivors(source: string, mutants: readonly Mutant[]): void {
  const lines = readFileSync(source, 'utf8').split('\n')
  const survivors = mutants.filter((mutant) => verdictOf(mutant) !== 'killed')
  survivors.sort((one, other) => Number(one.id) - Number(other.id))
  for (const { location, replacement, status } of survivors) {
    const { start, end } = location
    const spanned = lines.slice(start.line - 1, end.line).join('\n')
    const rest = (lines[end.line - 1] ?? '').length - (end.column - 1)
    const original = spanned.slice(start.column - 1, spanned.length - rest)
    const note = NOTES[status] ?? ''
    print(`${source}:${start.line}  ${excerpt(original)}  →  ${excerpt(replacement)}${note}`)
  }
}

function printCounts(source: string, mutants: readonly Mutant[]): void {
  const count = (verdict: Verdict) =>
    `${mutants.filter((mutant) => verdictOf(mutant) === verdict).length} ${verdict}`
  const counts = [count('killed'), count('survived'), count('undecided')]
  print(`${source}: ${mutants.length} mutants, ${counts.join(', ')}`)
}

function excerpt(code: string): string {
  const line = code.replace(/\s+/g, ' ')
  return line.length > EXCERPT_LENGTH ? `${line.slice(0, EXCERPT_LENGTH)}…` : line
}

async function mutate({ sources, concurrency }: ReturnType<typeof readArguments>): Promise<void> {
  // Tests that are killed leave their temporary files behind.
  const scratch = mkdtempSync(path.join(tmpdir(), 'mutate-'))
  process.once('exit', () => rmSync(scratch, { recursive: true, force: true, maxRetries: 3 }))
  // Under root, PostgreSQL runs as another user.
  chmodSync(scratch, 0o711)
  // With CI, a test fails if its server is not installed. If it were skipped, all mutants would survive.
  Object.assign(process.env, { TMPDIR: scratch, CI: 'true' })
  // Stryker's copy has no history, and some tests build an earlier release.
  process.env['GIT_DIR'] = path.resolve('.git')
  // As in .ci/test.js.
  delete process.env['NODE_EXTRA_CA_CERTS']
  const sandboxes = path.join(scratch, 'stryker')
  for (const source of sources) {
    print(`\nMutating ${source}`)
    try {
      const mutants = await runStryker(createJob(source), sandboxes, concurrency)
      printSurvivors(source, mutants)
      printCounts(source, mutants)
    } catch (error) {
      print(`${source}: not mutated. ${(error as Error).message}`)
      process.exitCode = 1
    }
  }
}

let options
try {
  options = readArguments()
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n\n${USAGE}\n`)
  process.exit(2)
}
await mutate(options)
