/**
 * `npm run bench`: compares the proxy with what people would use instead. Prints a report, and progress to
 * stderr.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { cpus, release, totalmem } from 'node:os'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { chart } from './chart.ts'
import { compare, SITUATIONS, type Effort, type Result, type SituationName } from './compare.ts'
import { pinThisProcess, Programs, watchOthers } from './programs.ts'
import { markdown } from './report.ts'
import { findRuntimes, OWN } from './runtime.ts'
import { lackingPrograms, startUpstream } from './servers.ts'

const USAGE = `npm run bench -- [--quick] [--save]
  --quick  a first look in two minutes, only on the Node.js of this machine; otherwise it takes twenty
  --save   also write the report and its chart to docs/
`

const FULL: Effort = { rounds: 5, seconds: 2, warmUpSeconds: 6 }
const QUICK: Effort = { rounds: 1, seconds: 1, warmUpSeconds: 1 }

function say(message: string): void {
  process.stderr.write(`${message}\n`)
}

function describeMachine(): string {
  const [, system = 'Linux'] = /^PRETTY_NAME="(.*)"$/m.exec(readFileSync('/etc/os-release', 'utf8')) ?? [] // prettier-ignore
  const gib = (totalmem() / 1024 ** 3).toFixed(0)
  return `${cpus()[0]?.model ?? 'An unknown processor'}, ${cpus().length} cores, ${gib} GiB, ${system}, kernel ${release()}`
}

async function bench(isQuick: boolean, isSaved: boolean): Promise<void> {
  const lacking = lackingPrograms()
  if (lacking !== false) throw new Error(lacking)
  // This folder is beside the compiled tests, so it is on the same disk as the checkout.
  const base = fileURLToPath(new URL('../../../bench', import.meta.url))
  const runtimes = isQuick ? [OWN] : findRuntimes(base, say)
  const effort = isQuick ? QUICK : FULL
  pinThisProcess()
  const othersSince = watchOthers()
  const programs = new Programs(base)
  const results: Result[] = []
  try {
    const { port } = await startUpstream(programs)
    for (const [i, name] of Object.keys(SITUATIONS).entries()) {
      say(`${i + 1} of ${Object.keys(SITUATIONS).length}: ${name}`)
      results.push(...(await compare(name as SituationName, programs, runtimes, port, effort)))
    }
  } finally {
    await programs.close()
  }
  const [date, machine] = [new Date().toISOString().slice(0, 10), describeMachine()]
  const report = markdown({ date, machine, others: othersSince(), effort, results })
  process.stdout.write(report)
  if (!isSaved) return
  writeFileSync('docs/benchmarks.md', report)
  writeFileSync('docs/images/benchmark.svg', chart(results, `${date}. ${machine}`))
}

// Exit through process.exit, so that the programs end, too.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1))
try {
  const flag = { type: 'boolean', default: false } as const
  const { quick, save } = parseArgs({ options: { quick: flag, save: flag } }).values
  await bench(quick, save)
} catch (error) {
  say(`${error instanceof Error ? error.message : String(error)}\n\n${USAGE}`)
  process.exitCode = 1
}
