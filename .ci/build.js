/**
 * Installs the dependencies and builds, as far as something has changed.
 *
 *   node .ci/build.js             the program and the tests
 *   node .ci/build.js program     only the program, into `dist/`
 *   node .ci/build.js tests       only the tests and all that they import, into `build/`
 *   node .ci/build.js optimized   both, and an optimized SQLite
 *
 * The tests are compiled file by file, without a type check.
 * Source maps are separate files, so that only a process that asks for them reads them.
 */
import { once } from 'node:events'
import { existsSync, readFileSync, realpathSync, statSync, utimesSync } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import net from 'node:net'
import path from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { hasPackages, installPackages, installSqlite, npm, NpmError } from './install.js'
import { changeTimes, compiledPath } from './files.js'

/** `npm run build` and `npm run build:program` touch this file. */
const PROGRAM_STAMP = 'dist/.built'
/** Only `npm run build` writes this file, and either script deletes it first. */
const SBOM = 'dist/sbom.cdx.json'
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

/**
 * The modules that the tests get in place of these packages. fast-check is seeded, so that each run tries the same
 * cases. The others have hundreds of files, which each test process would load one by one.
 */
const PACKAGES = {
  'fast-check': `import fc from 'fast-check'
    fc.configureGlobal({ seed: Number(process.env.TEST_SEED ?? 1) })
    export * from 'fast-check'
    export default fc`,
  fastify: "export { default } from 'fastify'",
  zod: `export * from 'zod'
    export { $ZodArray, $ZodDiscriminatedUnion, $ZodObject } from 'zod/v4/core'`,
}

/** CommonJS packages call `require`, which ES modules lack. */
const REQUIRE = `import { createRequire as requireFrom } from 'node:module'
const require = requireFrom(import.meta.url)`

if (realpathSync(process.argv[1]) === fileURLToPath(import.meta.url)) {
  const [, , target] = process.argv
  if (![undefined, 'program', 'tests', 'optimized'].includes(target)) {
    console.error('Usage: node .ci/build.js [program|tests|optimized]')
    process.exit(2)
  }
  process.chdir(fileURLToPath(new URL('..', import.meta.url)))
  await buildChanges({
    program: target !== 'tests',
    tests: target !== 'program',
    optimized: target === 'optimized',
  })
}

/** Ends the process if the installation or the build fails. */
export async function buildChanges({ program, tests, optimized = false }) {
  const unlock = await lockCheckout()
  // The tests also need the client.
  const needsBuild = program && (isProgramStale() || (tests && !existsSync(SBOM)))
  const programPurpose = needsBuild ? 'build' : 'run'
  const purpose = tests ? 'develop' : programPurpose
  try {
    if (!hasPackages(purpose)) await installPackages(purpose)
    const steps = [
      // The build starts a proxy, to write the code cache.
      installSqlite({ optimized }).then(() => needsBuild && buildProgram()),
      tests && buildTests(),
    ]
    // A failure must not leave the compiler running.
    await Promise.allSettled(steps)
    await Promise.all(steps)
  } catch (error) {
    const isNpmError = error instanceof NpmError
    // esbuild has printed its own errors.
    if (!isNpmError && error.errors === undefined) throw error
    if (isNpmError && error.message !== '') console.error(error.message)
    process.exit(1)
  }
  unlock()
}

/**
 * Waits for another build in this checkout, such as that of `npm start` in a second terminal. The lock is an abstract
 * socket, which Linux frees when its process ends.
 */
async function lockCheckout() {
  const { dev, ino } = statSync('.')
  for (let tries = 0; ; tries++) {
    const lock = net.createServer().listen(`\0fencing-proxy-build-${dev}-${ino}`)
    const [error] = await once(lock, 'listening').catch((error) => [error])
    if (error?.code !== 'EADDRINUSE') return () => lock.close()
    if (tries === 0) console.error('Waiting for another build in this folder …')
    await delay(200)
  }
}

function isProgramStale() {
  if (!existsSync(PROGRAM_STAMP)) return true
  const builtAt = statSync(PROGRAM_STAMP).mtimeMs
  // A folder changes when a file in it is deleted.
  return Object.values(changeTimes(PROGRAM_INPUTS)).some((time) => time > builtAt)
}

async function buildProgram() {
  console.error('Building the program …')
  const began = new Date()
  await npm(['run', '--silent', hasPackages('develop') ? 'build' : 'build:program'])
  // A file that was saved during the build must count as newer.
  utimesSync(PROGRAM_STAMP, began, began)
}

async function buildTests() {
  const times = changeTimes([...SOURCES, ...SETTINGS])
  const last = existsSync(STATE) ? JSON.parse(readFileSync(STATE, 'utf8')) : {}
  const isChanged = (file) => times[file] !== last[file]
  const files = Object.keys({ ...last, ...times })
  if (!files.some(isChanged)) return

  // After a build that fails or is interrupted, the next one begins anew.
  await rm(STATE, { force: true })
  const isAnew = SETTINGS.some(isChanged)
  if (isAnew) {
    for (const folder of [...SOURCES, 'node_modules']) await remove(`build/${folder}`)
    await Promise.all(Object.keys(PACKAGES).map(bundlePackage))
  }

  const modules = files.filter((file) => isModule(file) && (isAnew || isChanged(file)))
  for (const file of modules.map(compiledPath)) await Promise.all([file, `${file}.map`].map(remove))
  await compileModules(modules.filter((file) => file in times))
  if (isAnew || files.some((file) => file.startsWith('src/') && isChanged(file))) {
    const { bundlePage } = await import('../deploy/release/bundle.js')
    await Promise.all([build({ entryPoints: THREADS, bundle: true }), bundlePage('build/src/page')])
  }
  await write(STATE, JSON.stringify(times))
}

function isModule(file) {
  return /(?<!\.d)\.ts$/.test(file) && !THREADS.includes(file) && !file.startsWith('src/page/')
}

async function compileModules(files) {
  const { outputFiles } = await build({ entryPoints: files, write: false })
  for (const { path: file, text } of outputFiles)
    await write(file, text.replace(/\b((?:from |import |import\()"\.[^"]*)\.ts"/g, '$1.js"'))
}

async function bundlePackage(name) {
  // Node looks for a package here before it looks in the checkout's `node_modules`.
  const outdir = `build/node_modules/${name}`
  const stdin = { contents: PACKAGES[name], resolveDir: '.' }
  await build({ stdin, outdir, bundle: true, sourcemap: false, banner: { js: REQUIRE } })
  const exports = { '.': './stdin.js', './*': './stdin.js' }
  await write(`${outdir}/package.json`, JSON.stringify({ type: 'module', exports }))
}

/** esbuild is imported late, because it may not be installed when this script starts. */
async function build(options) {
  const esbuild = await import('esbuild')
  return esbuild.build({
    platform: 'node',
    target: 'node20.19',
    logLevel: 'warning',
    sourcemap: 'linked',
    sourcesContent: false,
    outbase: '.',
    outdir: 'build',
    ...(options.bundle && { format: 'esm', external: ['better-sqlite3'] }),
    ...options,
  })
}

function remove(file) {
  return rm(file, { recursive: true, force: true })
}

async function write(file, text) {
  await mkdir(path.dirname(file), { recursive: true })
  await writeFile(file, text)
}
