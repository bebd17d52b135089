/** `npm run simulate`. Exit codes: 0 nothing was found, 1 a violation or a gap in a long run, 2 a wrong option. */
// First, so that the program's modules get the simulated timers and sockets.
import './machine.ts'
// The program loads these on demand. Real file reads would take a different number of events each time.
import 'undici'
import '../../../src/core/lease/routes.ts'
import { parseArgs } from 'node:util'
import { CASE_NAMES, type CaseName } from './cases/cases.ts'
import { CASE_DEFECTS } from './cases/defects.ts'
import { Coverage } from './coverage.ts'
import { DEFECTS as OTHER_DEFECTS } from './defects.ts'
import { runHistory } from './history.ts'
import { RULES, type Violation } from './trace.ts'

const USAGE = `Usage: npm run simulate -- [options]

  --seed N         the seed of the first history; the others count up (default: a random one)
  --seconds N      how long to run (default: 60)
  --histories N    how many histories to run, instead of --seconds
  --seeds LIST     run only these seeds, with commas between
  --aimed          run only the aimed orders with which each history begins
  --unaimed        leave those orders out
  --cases LIST     play only these cases of cases/cases.ts, or "all"
  --rules LIST     report only violations of these rules; another one just ends its history
  --keep-going     do not stop at the first violation
  --trace          print every event, and the logs of the replicas
  --digests        print a digest of each history
  --defect NAME    run a proxy with one of the defects in defects.ts or cases/defects.ts
  --help           print this text
`

/** In a run with this many histories, every rule, every case and every possible pair of features must occur. */
const LONG_RUN = 2_000

const PROGRESS_SECONDS = 10

const DEFECTS = { ...OTHER_DEFECTS, ...CASE_DEFECTS }

const print = (line: string) => void process.stdout.write(`${line}\n`)

/** @throws Error if an option is wrong */
function readOptions() {
  const [string, boolean] = [{ type: 'string' }, { type: 'boolean' }] as const
  const { values } = parseArgs({
    options: {
      seed: string,
      seconds: string,
      histories: string,
      seeds: string,
      defect: string,
      rules: string,
      cases: string,
      'keep-going': boolean,
      aimed: boolean,
      unaimed: boolean,
      trace: boolean,
      digests: boolean,
      help: boolean,
    },
  })
  const number = (name: string, text: string) => {
    if (/^\d{1,9}$/.test(text)) return Number(text)
    throw new Error(`--${name} must be a whole number of up to nine digits, not "${text}"`)
  }
  if (values.seeds !== undefined && (values.seed ?? values.histories) !== undefined)
    throw new Error('--seeds excludes --seed and --histories')
  if (values.defect !== undefined && !Object.hasOwn(DEFECTS, values.defect))
    throw new Error(`--defect must be one of ${Object.keys(DEFECTS).join(', ')}`)
  if (values.aimed === true && values.unaimed === true)
    throw new Error('--aimed excludes --unaimed')
  const rules = values.rules?.split(',') ?? Object.keys(RULES)
  if (!rules.every((rule) => Object.hasOwn(RULES, rule)))
    throw new Error(`--rules must list numbers from 1 to ${Object.keys(RULES).length}`)
  const cases = values.cases === 'all' ? CASE_NAMES : values.cases?.split(',')
  if (cases?.some((name) => !CASE_NAMES.includes(name as CaseName)) === true)
    throw new Error(`--cases must be "all", or list some of ${CASE_NAMES.join(', ')}`)
  if (cases !== undefined && (values.aimed ?? values.unaimed) === true)
    throw new Error('--cases excludes --aimed and --unaimed')
  const seeds = values.seeds?.split(',').map((text) => number('seeds', text))
  const first = number('seed', values.seed ?? String(Math.floor(Math.random() * 1e9)))
  const histories =
    values.histories === undefined ? seeds?.length : number('histories', values.histories)
  const seconds = values.seconds ?? (histories === undefined ? '60' : undefined)
  return {
    ...values,
    rules: rules.map(Number),
    caseNames: cases as CaseName[] | undefined,
    seedOf: (i: number) => seeds?.[i] ?? first + i,
    histories: histories ?? Infinity,
    seconds: seconds === undefined ? Infinity : number('seconds', seconds),
  }
}

function printViolation(seed: number, { rule, message, events }: Violation, flags: string): void {
  print(`\nSeed ${seed} breaks rule ${rule} (${RULES[rule]}):\n${message}\n`)
  for (const event of events) print(event)
  print(`\nTo repeat it: npm run simulate -- --seeds ${seed}${flags} --trace\n`)
}

/** Resolves to whether all is well. */
async function simulate(options: ReturnType<typeof readOptions>): Promise<boolean> {
  const coverage = new Coverage()
  const began = process.uptime()
  const elapsed = () => process.uptime() - began
  const totals = () =>
    `${Math.round(elapsed())} s: ${coverage.histories} histories from seed ${options.seedOf(0)}, ${coverage.writes} writes, ${violations} violations`
  const defect = DEFECTS[options.defect ?? '']
  defect?.patch?.()
  let violations = 0
  let progressAt = PROGRESS_SECONDS
  while (coverage.histories < options.histories && elapsed() < options.seconds) {
    const seed = options.seedOf(coverage.histories)
    const history = await runHistory(seed, {
      print: options.trace === true ? print : undefined,
      defect,
      aimedOnly: options.aimed,
      isUnaimed: options.unaimed,
      cases: options.caseNames,
    })
    coverage.add(history)
    if (options.digests === true) print(`seed ${seed}: ${history.digest}`)
    if (history.violation !== undefined && options.rules.includes(history.violation.rule)) {
      violations++
      const unaimed = options.unaimed === true ? ' --unaimed' : ''
      const cases = options.cases === undefined ? '' : ` --cases ${options.cases}`
      const broken = options.defect === undefined ? '' : ` --defect ${options.defect}`
      printViolation(seed, history.violation, unaimed + cases + broken)
      if (options['keep-going'] !== true) break
    }
    if (elapsed() < progressAt) continue
    progressAt = elapsed() + PROGRESS_SECONDS
    print(totals())
  }
  if (violations === 0 && coverage.histories > 1) print(`\n${coverage.report().join('\n')}\n`)
  const isPartial =
    options.aimed === true || options.unaimed === true || options.cases !== undefined
  const gaps = coverage.histories < LONG_RUN || isPartial ? [] : coverage.gaps
  if (gaps.length > 0) print(`Never exercised: ${gaps.join(', ')}`)
  print(totals())
  return violations === 0 && gaps.length === 0
}

let options: ReturnType<typeof readOptions> | undefined
try {
  options = readOptions()
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n\n${USAGE}`)
  process.exitCode = 2
}
if (options?.help === true) process.stdout.write(USAGE)
else if (options !== undefined && !(await simulate(options))) process.exitCode = 1
