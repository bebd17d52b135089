/** Installs the npm dependencies, unless `node_modules` has the packages that the lock file names. */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'

/** npm records here what it has installed. */
const INSTALLED = 'node_modules/.package-lock.json'

/** Without `dev`, an installation may lack the development dependencies. Ends the process if npm fails. */
export function install({ dev }) {
  checkNodeVersion()
  if (!matchesLockFile(dev)) {
    console.error('Installing dependencies (SQLite is compiled, which takes about two minutes) …')
    npm('ci', '--include=dev', '--no-audit', '--no-fund', '--loglevel=error')
  } else if (!canLoadSqlite()) {
    console.error(
      `Compiling SQLite for Node.js ${process.version}, which takes about two minutes …`,
    )
    npm('rebuild', 'better-sqlite3', '--loglevel=error')
  }
}

/** Ends the process if npm fails. Standard output stays free for the program's log. */
export function npm(...args) {
  const { status, error } = spawnSync('npm', args, { stdio: [0, 2, 2] })
  if (error !== undefined) console.error(`npm could not be started: ${error.message}`)
  if (status !== 0) process.exit(status ?? 1)
}

function checkNodeVersion() {
  const [major, minor] = process.versions.node.split('.').map(Number)
  if (major > 20 || (major === 20 && minor >= 19)) return
  console.error(
    `This needs Node.js 20.19 or later, and found ${process.version}. Install a newer version and try again.`,
  )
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
    new Database(':memory:').close()
    return true
  } catch {
    return false
  }
}
