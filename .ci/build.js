/**
 * Installs the dependencies and builds, as far as something has changed.
 *
 *   node .ci/build.js           the program and the tests
 *   node .ci/build.js program   only the program, into `dist/`
 *   node .ci/build.js tests     only the tests and all that they import, into `build/`
 *
 * The tests start hundreds of processes and threads, and each would load hundreds of files. So the threads and the
 * largest dependencies are bundled, as they are in `dist/`. All else is compiled file by file, without a type check.
 * Source maps are separate files, so that only a process that asks for them reads them.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync, realpathSync, statSync, utimesSync } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { install } from './install.js'
import { changeTimes, compiledPath, isInProcess, isTest, tierOf } from './files.js'

/** `npm run build` touches this file. */
const PROGRAM_STAMP = 'dist/.built'
const PROGRAM_INPUTS = [
  'src',
  'deploy/release',
  'package.json',
  'package-lock.json',
  'tsconfig.json',
]

/** What the last build of the tests has read. */
const STATE = 'build/.state.json'
const SOURCES = ['src', 'test', 'deploy/release']

/** After a change to one of these, all tests are compiled again. */
const SETTINGS = [
  '.ci/build.js',
  '.ci/files.js',
  'deploy/release/bundle.js',
  'node_modules/.package-lock.json',
  'tsconfig.json',
  'test/tsconfig.json',
  'src/client/tsconfig.json',
  'src/page/tsconfig.json',
]

/** The entry points of the threads, each of which is bundled. */
const THREADS = ['src/stores/sqlite/worker.ts', 'src/evidence/history/worker.ts']

/** The tests get this in place of fast-check, so that they try the same cases in each run. */
const SEEDED_FAST_CHECK = `
import fc from 'fast-check'
fc.configureGlobal({ seed: Number(process.env.TEST_SEED ?? 1) })
export * from 'fast-check'
export default fc`

/** The packages to bundle, each with all the paths in it that the sources or the tests import. */
const PACKAGES = {
  fastify: ['.'],
  pino: ['.'],
  'prom-client': ['.'],
  yaml: ['.'],
  zod: ['.', './v4/core'],
}

const COMMON = { platform: 'node', target: 'node20.19', logLevel: 'warning' }
const WITH_SOURCE_MAP = { sourcemap: 'linked', sourcesContent: false }

// Node looks for a package here before it looks in the checkout's `node_modules`.
const MODULES = 'build/node_modules'

if (realpathSync(process.argv[1]) === fileURLToPath(import.meta.url)) {
  const [, , target] = process.argv
  if (![undefined, 'program', 'tests'].includes(target)) {
    console.error('Usage: node .ci/build.js [program|tests]')
    process.exit(2)
  }
  process.chdir(fileURLToPath(new URL('..', import.meta.url)))
  await buildChanges({ program: target !== 'tests', tests: target !== 'program' })
}

/** Ends the process if the installation or the build fails. */
export async function buildChanges({ program, tests }) {
  await install({ dev: tests || isProgramStale() })
  if (program && isProgramStale()) buildProgram()
  try {
    if (tests) await buildTests()
  } catch (error) {
    // esbuild has printed its own errors.
    if (error.errors === undefined) throw error
    process.exit(1)
  }
}

function isProgramStale() {
  if (!existsSync(PROGRAM_STAMP)) return true
  const builtAt = statSync(PROGRAM_STAMP).mtimeMs
  // A folder changes when a file in it is deleted.
  return Object.values(changeTimes(PROGRAM_INPUTS)).some((time) => time > builtAt)
}

function buildProgram() {
  console.error('Building the program …')
  const began = new Date()
  // Standard output stays free for the program's log.
  const { status, error } = spawnSync('npm', ['run', '--silent', 'build'], { stdio: [0, 2, 2] })
  if (error !== undefined) console.error(`npm could not be started: ${error.message}`)
  if (status !== 0) process.exit(status ?? 1)
  // A file that was saved during the build must count as newer.
  utimesSync(PROGRAM_STAMP, began, began)
}

async function buildTests() {
  const times = changeTimes([...SOURCES, ...SETTINGS])
  const last = existsSync(STATE) ? JSON.parse(readFileSync(STATE, 'utf8')) : { times: {} }
  const isChanged = (file) => times[file] !== last.times[file]
  const files = Object.keys({ ...last.times, ...times })
  if (!files.some(isChanged)) return

  // After a build that fails or is interrupted, the next one begins anew.
  await rm(STATE, { force: true })
  const isAnew = SETTINGS.some(isChanged)
  if (isAnew) {
    for (const folder of [...SOURCES, 'node_modules']) await remove(`build/${folder}`)
    await bundleFastCheck()
    await Promise.all(Object.entries(PACKAGES).map(([name, paths]) => bundlePackage(name, paths)))
  }

  const modules = files.filter((file) => isModule(file) && (isAnew || isChanged(file)))
  for (const file of modules.map(compiledPath)) await Promise.all([file, `${file}.map`].map(remove))
  await compileModules(modules.filter((file) => file in times))

  const inputs = isAnew ? {} : last.inputs
  for (const [name, bundle] of Object.entries({ threads: bundleThreads, page: bundlePage })) {
    if (isAnew || inputs[name].some(isChanged)) inputs[name] = await bundle()
  }
  await write(STATE, JSON.stringify({ times, inputs }))
}

function isModule(file) {
  return /(?<!\.d)\.ts$/.test(file) && !THREADS.includes(file) && !file.startsWith('src/page/')
}

async function compileModules(files) {
  if (files.length === 0) return
  const { outputFiles } = await build({
    ...WITH_SOURCE_MAP,
    entryPoints: files,
    outbase: '.',
    outdir: 'build',
    write: false,
  })
  const guards = new Map(
    files.map((file) => [path.resolve(compiledPath(file)), importGuards(file)]),
  )
  for (const { path: file, text } of outputFiles) {
    const code = text.replace(/\b((?:from |import |import\()"\.[^"]*)\.ts"/g, '$1.js"')
    await write(file, (guards.get(file) ?? '') + code)
  }
}

/** The imports that fail a quick test if it hangs or starts a process. They add no line, so that the source map stays right. */
function importGuards(file) {
  if (!isTest(file) || tierOf(file) !== 'quick') return ''
  const support = path.relative(path.dirname(file), 'test/support')
  const guards = isInProcess(file) ? ['time-limit', 'no-processes'] : ['time-limit']
  return guards.map((guard) => `import "./${support}/${guard}.js";`).join('')
}

/** Returns the files that it has read. */
async function bundleThreads() {
  const { metafile } = await build({
    ...WITH_SOURCE_MAP,
    entryPoints: THREADS,
    outbase: '.',
    outdir: 'build',
    bundle: true,
    format: 'esm',
    external: ['better-sqlite3'],
    metafile: true,
  })
  return Object.keys(metafile.inputs)
}

/** The tests' proxies serve the web UI, too. Returns the files that it has read. */
async function bundlePage() {
  const release = await import('../deploy/release/bundle.js')
  await remove('build/src/page')
  const { metafile } = await release.bundlePage('build/src/page')
  return [...Object.keys(metafile.inputs), ...Object.keys(changeTimes(['src/page']))]
}

async function bundleFastCheck() {
  const folder = `${MODULES}/fast-check`
  const stdin = { contents: SEEDED_FAST_CHECK, resolveDir: '.' }
  await build({ stdin, outfile: `${folder}/index.js`, bundle: true, format: 'esm' })
  await write(`${folder}/package.json`, JSON.stringify({ type: 'module', exports: './index.js' }))
}

/** Each path gets a small CommonJS file, in which Node finds the names of the exports without reading the bundle. */
async function bundlePackage(name, paths) {
  const folder = `${MODULES}/${name}`
  const imports = paths.map((subpath) => `require('${path.join(name, subpath)}')`)
  await build({
    stdin: { contents: `module.exports = [${imports.join()}]`, resolveDir: '.' },
    outfile: `${folder}/bundle.cjs`,
    bundle: true,
  })
  const modules = createRequire(import.meta.url)(path.resolve(folder, 'bundle.cjs'))
  for (const [i, module] of modules.entries()) {
    const names = Object.keys(module).map((key) => `exports['${key}'] = 0`)
    const text = `const all = require('./bundle.cjs')\nmodule.exports = all[${i}]\nif (false) { ${names.join('; ')} }\n`
    await write(`${folder}/${i}.cjs`, text)
  }
  const exports = Object.fromEntries(paths.map((subpath, i) => [subpath, `./${i}.cjs`]))
  await write(`${folder}/package.json`, JSON.stringify({ exports }))
}

/** esbuild is imported late, because it may not be installed when this script starts. */
async function build(options) {
  const esbuild = await import('esbuild')
  return esbuild.build({ ...COMMON, ...options })
}

function remove(file) {
  return rm(file, { recursive: true, force: true })
}

async function write(file, text) {
  await mkdir(path.dirname(file), { recursive: true })
  await writeFile(file, text)
}
