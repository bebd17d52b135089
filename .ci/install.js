/** Installs the npm dependencies, unless `node_modules` has the packages that the lock file names. */
import './node-version.cjs'
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import path from 'node:path'
import { runWithProgress } from './progress.js'

/** npm records here what it has installed. */
const INSTALLED = 'node_modules/.package-lock.json'
const SQLITE = 'node_modules/better-sqlite3'

const retained = []

/** Without `dev`, an installation may lack the development dependencies. Ends the process if a step fails. */
export async function install({ dev }) {
  if (!matchesLockFile(dev)) {
    // Only SQLite needs its install script.
    const options = ['--include=dev', '--ignore-scripts', '--no-audit', '--no-fund']
    await npm('Installing dependencies', ['ci', ...options])
  }
  if (!canLoadSqlite()) await installSqlite()
}

/**
 * Takes the two steps of better-sqlite3's install script, and looks for the tools in between. That script would
 * compile C for minutes before it misses a C++ compiler.
 */
async function installSqlite() {
  const download = await runWithProgress(
    'Looking for a prebuilt SQLite',
    [process.execPath, '--no-deprecation', path.resolve('node_modules/prebuild-install/bin.js')],
    { cwd: SQLITE },
  )
  if (download.ok) return
  const missing = missingTools()
  if (missing.length > 0) {
    fail(`${download.output}
No prebuilt SQLite could be installed for Node.js ${process.version}, so it must be compiled.
That needs ${new Intl.ListFormat('en').format(missing)}. Install what is missing, and try again.
On Debian and Ubuntu: sudo apt-get install python3 make g++`)
  }
  await npm('Compiling SQLite, which takes about a minute', ['run', 'build-release'], {
    cwd: SQLITE,
    env: { ...ownHeaders(), ...compilerFlags(), ...process.env },
  })
}

/**
 * `-O1` compiles in about half the time of better-sqlite3's `-O3`. Takeovers cost about the same. It would override a
 * level in CPPFLAGS, so any flags of the user turn it off.
 */
function compilerFlags() {
  const hasOwn = ['CFLAGS', 'CXXFLAGS', 'CPPFLAGS'].some((name) => name in process.env)
  return hasOwn ? {} : { CFLAGS: '-O1', CXXFLAGS: '-O1' }
}

/** Tries the commands that node-gyp and its Makefile would run. */
function missingTools() {
  const { env } = process
  const pythons = [env.NODE_GYP_FORCE_PYTHON, env.npm_config_python, env.PYTHON]
  const tools = {
    'Python 3': [...pythons.filter(Boolean), 'python3', 'python'],
    make: [env.npm_config_make ?? env.MAKE ?? 'make'],
    'a C compiler': [env.CC ?? 'cc'],
    'a C++ compiler': [env.CXX ?? (process.platform === 'linux' ? 'g++' : 'c++')],
  }
  // A variable may hold several words, such as "ccache g++".
  const works = (command) => spawnSync(`${command} --version`, { shell: true }).status === 0
  return Object.keys(tools).filter((name) => !tools[name].some(works))
}

/** Most installations of Node have its headers, but node-gyp would download them. */
function ownHeaders() {
  const prefix = path.resolve(process.execPath, '../..')
  return existsSync(`${prefix}/include/node/common.gypi`) ? { npm_config_nodedir: prefix } : {}
}

async function npm(title, args, options) {
  const { ok, output } = await runWithProgress(title, ['npm', '--loglevel=error', ...args], options)
  if (!ok) fail(`${output}\nnpm ${args.join(' ')} has failed. The reason is above.`)
}

function fail(message) {
  console.error(message)
  process.exit(1)
}

function matchesLockFile(dev) {
  if (!existsSync(INSTALLED)) return false
  const [locked, installed] = ['package-lock.json', INSTALLED].map(readPackages)
  return Object.keys({ ...locked, ...installed }).every((folder) => {
    const [wanted, found] = [locked[folder], installed[folder]]
    if (wanted === undefined) return false
    // Most optional packages are for other platforms.
    if (found === undefined) return wanted.optional || (!dev && (wanted.dev || wanted.devOptional))
    return (
      found.version === wanted.version && found.integrity === wanted.integrity && existsSync(folder)
    )
  })
}

function readPackages(file) {
  const { packages } = JSON.parse(readFileSync(file, 'utf8'))
  // This entry is the project itself.
  delete packages['']
  return packages
}

/** The addon may be compiled for another version of Node, or not at all. */
function canLoadSqlite() {
  try {
    const Database = createRequire(import.meta.url)('better-sqlite3')
    retain(new Database(':memory:')).close()
    return true
  } catch {
    return false
  }
}

/**
 * Keeps a database until the process ends, because some versions of Node abort when they free one.
 * This script runs before the build, so it cannot use `src/base/sqlite-objects.ts`.
 */
function retain(db) {
  retained.push(db)
  return db
}
