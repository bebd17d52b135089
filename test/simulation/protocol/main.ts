/** `npm run model [-- NAME…]`: explores the cases. For those that are named, it also prints the trace. */
import { CASES, LARGER_CASES } from './cases.ts'

const names = process.argv.slice(2)
const all = [...CASES, ...LARGER_CASES]
const unknown = names.find((name) => !all.some((known) => known.name === name))
if (unknown !== undefined) {
  process.stderr.write(
    `There is no case ${unknown}. The cases are: ${all.map(({ name }) => name).join(', ')}\n`,
  )
  process.exit(2)
}

for (const { name, expected, run } of names.length === 0
  ? CASES
  : all.filter(({ name }) => names.includes(name))) {
  const { verdict, states, trace } = run()
  const note = verdict === expected ? 'as expected' : `FAILED: expected ${expected}`
  process.stdout.write(`${name}: ${verdict}, ${note} (${states} states)\n`)
  if (verdict !== expected) process.exitCode = 1
  else if (names.length === 0) continue
  for (const [i, step] of trace.entries()) process.stdout.write(`  ${i + 1}. ${step}\n`)
}
