/** Runs one tier of a built checkout, and prints the results. See `test` beside this file for the arguments. */
import { spawnSync } from 'node:child_process'
import { readdirSync, statSync } from 'node:fs'
import { stripVTControlCharacters } from 'node:util'
import { runJobs } from './jobs.js'

/** These depend on details of Node's HTTP and sockets, so the system tier repeats them on the newest Node. */
const ALSO_ON_NEWEST = /^test\/(proxy|http)\//
/** In this file, the test runner of Node 20 sometimes uses memory that it has freed (AsyncWrap::WeakCallback). */
const ONLY_ON_NEWEST = /\/store\/(etcd\/)?etcd\.test/
/** These start first, and the others by size, so that no long file runs alone at the end. */
const SLOW =
  /simulation.test|torture|model|hostile|known-bad|bench|demo|recipes|packages|etcd|postgres|client\/|unclean|transports|defaults/

const CHECKS = [
  { name: 'types and lint', command: [process.execPath, '.ci/check.js'] },
  {
    name: 'format',
    command:
      'npx prettier --check . --log-level warn --cache --cache-location build/.prettier'.split(' '),
  },
]

const print = (text) => process.stdout.write(`${text}\n`)
const isSystem = (file) => file.startsWith('test/system/')

const [tier, ...filters] = process.argv.slice(2)
if (!/^\d+$/.test(process.env.TEST_SEED ?? '1')) refuse('TEST_SEED must be a whole number.')
process.env.TEST_TIER = tier
// These tests reach no other machine. With this variable, each Node process would begin by parsing all root certificates.
if (tier === 'node') delete process.env.NODE_EXTRA_CA_CERTS

const totals = { tests: 0, pass: 0, fail: 0, cancelled: 0, skipped: 0 }
const failed = []
// A system test starts several servers, which may all get busy at once.
if (tier === 'system') await runJobs(systemJobs(), 2, report)
else await runJobs(nodeJobs(), 3, report)
for (const [name, count] of Object.entries(totals)) print(`ℹ ${name} ${count}`)
for (const name of failed) print(`✖ ${name}`)
process.exitCode = failed.length === 0 ? 0 : 1

function nodeJobs() {
  const tests = testFiles((file) => !isSystem(file)).map((file) => testJob(file))
  return filters.length === 0 ? [...CHECKS, ...tests] : tests
}

function systemJobs() {
  const files = testFiles((file) => isSystem(file) || ALSO_ON_NEWEST.test(file))
  const needsNewest = (file) => !isSystem(file) || ONLY_ON_NEWEST.test(file)
  const newest = files.some(needsNewest) ? newestNode() : undefined
  if (newest === undefined) return files.filter(isSystem).map((file) => testJob(file))
  return files.map((file) => (needsNewest(file) ? testJob(file, newest) : testJob(file)))
}

/** Lists sources, because `build/` may still hold tests that were moved or deleted. */
function testFiles(isInTier) {
  const files = readdirSync('test', { recursive: true })
    .map((file) => `test/${file}`)
    .filter((file) => file.endsWith('.test.ts') && isInTier(file))
  for (const filter of filters) {
    if (!files.some((file) => file.includes(filter)))
      refuse(`No test file of this tier has "${filter}" in its path.`)
  }
  return files
    .filter((file) => filters.length === 0 || filters.some((filter) => file.includes(filter)))
    .sort((a, b) => SLOW.test(b) - SLOW.test(a) || statSync(b).size - statSync(a).size)
}

function testJob(file, node = process.execPath) {
  return {
    name: node === process.execPath ? file : `${file} on the newest Node`,
    command: [node, '--test-reporter=spec', `build/${file.replace(/ts$/, 'js')}`],
  }
}

function newestNode() {
  const { status, stdout } = spawnSync('bash', ['.ci/newest-node'], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  if (status === 0) return stdout.toString().trim()
  if (process.env.CI === 'true') refuse('The newest Node could not be installed.')
  print('The tests on the newest Node are skipped.')
  return undefined
}

/** Prints all output of a failure, and of a success only what it skipped. */
function report({ name, error, output, seconds, cpuSeconds }) {
  const times = `${seconds} s${cpuSeconds === undefined ? '' : `, CPU ${cpuSeconds.toFixed(1)} s`}`
  const text = stripVTControlCharacters(output)
  for (const [, total, count] of text.matchAll(/^ℹ (\w+) (\d+)$/gm)) {
    if (total in totals) totals[total] += Number(count)
  }
  if (error === undefined) {
    print(`✔ ${name} (${times})`)
    for (const line of text.match(/^.*\dms\) # .*$/gm) ?? []) print(`    ${line.trim()}`)
  } else {
    failed.push(name)
    print(`✖ ${name} (${times}): ${error}\n${output.replace(/^(?=.)/gm, '    ')}`)
  }
}

function refuse(message) {
  process.stderr.write(`${message}\n`)
  process.exit(2)
}
