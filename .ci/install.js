/** Installs the npm dependencies, unless `node_modules` has the packages that the lock file names. */
import './node-version.cjs'
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'

/** npm records here what it has installed. */
const INSTALLED = 'node_modules/.package-lock.json'

/** It exits before it frees the database, because some versions of Node abort when they free one. */
const OPEN_SQLITE = "new (require('better-sqlite3'))(':memory:'); process.exit()"

const NEEDS_TOOLS = `Without a prebuilt SQLite for Node.js ${process.version}, npm needs Python 3, make and a C++ compiler.
On Debian and Ubuntu: sudo apt-get install python3 make g++`

/** Without `dev`, an installation may lack the development dependencies. Ends the process if a step fails. */
export function install({ dev }) {
  if (!matchesLockFile(dev)) {
    console.error('Installing dependencies …')
    // Only SQLite needs its install script.
    if (!npm(['ci', '--include=dev', '--ignore-scripts', '--no-audit', '--no-fund']))
      process.exit(1)
  }
  // The addon may be compiled for another version of Node, or not at all.
  if (spawnSync(process.execPath, ['--eval', OPEN_SQLITE]).status === 0) return
  console.error('Installing SQLite. If it must be compiled, that takes about a minute …')
  const env = { ...ownHeaders(), ...compilerFlags(), ...process.env }
  if (npm(['rebuild', 'better-sqlite3', '--ignore-scripts=false'], env)) return
  console.error(NEEDS_TOOLS)
  process.exit(1)
}

/** Returns whether npm has succeeded. Standard output stays free for the program's log. */
export function npm(args, env = process.env) {
  const { status, error } = spawnSync('npm', ['--loglevel=error', ...args], {
    stdio: [0, 2, 2],
    env,
  })
  if (error !== undefined) console.error(`npm could not be started: ${error.message}`)
  return status === 0
}

/**
 * `-O1` compiles in about half the time of better-sqlite3's `-O3`. Takeovers cost about the same. It would override a
 * level in CPPFLAGS, so any flags of the user turn it off.
 */
function compilerFlags() {
  const hasOwn = ['CFLAGS', 'CXXFLAGS', 'CPPFLAGS'].some((name) => name in process.env)
  return hasOwn ? {} : { CFLAGS: '-O1', CXXFLAGS: '-O1' }
}

/** Most installations of Node have its headers, but node-gyp would download them. */
function ownHeaders() {
  const prefix = path.resolve(process.execPath, '../..')
  return existsSync(`${prefix}/include/node/common.gypi`) ? { npm_config_nodedir: prefix } : {}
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
