import { execFileSync, spawnSync } from 'node:child_process'
import {
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import path from 'node:path'

/**
 * Builds the npm and Debian packages from the output of `npm run build`. Each is staged in a folder with
 * its own package.json, because the repository's also lists the dependencies that are bundled.
 */

interface Manifest {
  readonly name: string
  readonly version: string
  readonly dependencies: Record<string, string>
}

const CLI = path.resolve('dist/cli.js')
const CHECK_NODE = path.resolve('deploy/release/check-node.js')
const WARM_UP = path.resolve('deploy/release/warm-up.js')
const MANIFEST = JSON.parse(readFileSync('package.json', 'utf8')) as Manifest
export const VERSION = MANIFEST.version

const ADDON = 'better-sqlite3/build/Release/better_sqlite3.node'
const NODE_PREFIX = path.resolve(process.execPath, '../..')

/** The runtime files of the packages that cannot be bundled. */
const SQLITE = [
  'better-sqlite3/package.json',
  'better-sqlite3/LICENSE',
  'better-sqlite3/lib',
  ADDON,
  'bindings/package.json',
  'bindings/LICENSE.md',
  'bindings/bindings.js',
  'file-uri-to-path/package.json',
  'file-uri-to-path/LICENSE',
  'file-uri-to-path/index.js',
]

/** Why the Debian package cannot be built here, or false. It contains the Node.js that builds it. */
export function whyNoDebianPackage(): string | false {
  const { status, stderr } = spawnSync(process.execPath, [CHECK_NODE], { encoding: 'utf8' })
  if (status !== 0) return stderr.trim()
  if (Reflect.get(process.config.variables, 'node_shared_libuv') === true)
    return 'This Node.js needs libraries that the package would lack. Use one from nodejs.org.'
  return !existsSync('/usr/bin/dh') && 'debhelper is missing. Install it.'
}

/**
 * Builds the packages into `out`, the Debian package only if that is possible. Without `compileSqlite`, that package
 * gets the checkout's SQLite, which saves a test some minutes.
 */
export function makePackages(out: string, { compileSqlite = false } = {}): void {
  const work = path.join(out, 'work')
  rmSync(work, { recursive: true, force: true })
  const program = path.join(work, 'program')
  layOutProgram(program)
  pack(program, out)
  const client = path.join(work, 'client')
  layOutClient(client)
  pack(client, out)
  if (whyNoDebianPackage() === false) {
    const addon = compileSqlite ? compileAddon(work) : path.join('node_modules', ADDON)
    makeDebianPackage(program, addon, out)
  }
  renameSync(
    path.join(program, 'dist/sbom.cdx.json'),
    path.join(out, `fencing-proxy-${VERSION}.cdx.json`),
  )
  rmSync(work, { recursive: true })
}

/** The docs and the files that they link to. An operator on call may have only the installed copy. */
const DOCUMENTS = [
  'README.md',
  'CHANGELOG.md',
  'LICENSE',
  'config',
  'deploy',
  'docs',
  'src/client/README.md',
  '.github/CONTRIBUTING.md',
  '.github/SECURITY.md',
]

export function layOutProgram(folder: string): void {
  const isInstalled = (file: string) => !/^(dist\/\.|deploy\/(debian|release)\b)/.test(file)
  for (const name of ['dist', ...DOCUMENTS]) {
    cpSync(name, path.join(folder, name), { recursive: true, filter: isInstalled })
  }
  const write = (file: string, ...command: string[]) => {
    mkdirSync(path.dirname(path.join(folder, file)), { recursive: true })
    writeFileSync(path.join(folder, file), execFileSync(process.execPath, [CLI, ...command]))
  }
  write('completions/fencing-proxy.bash', 'completion', 'bash')
  write('completions/fencing-proxy.fish', 'completion', 'fish')
  write('completions/_fencing-proxy', 'completion', 'zsh')
  write('man/fencing-proxy.1', 'manual')
  writeManifest(folder, {
    ...pick('name', 'version', 'description', 'license', 'type', 'engines', 'bin'),
    ...pick('exports', 'typesVersions'),
    man: ['man/fencing-proxy.1'],
    dependencies: { 'better-sqlite3': MANIFEST.dependencies['better-sqlite3'] },
  })
}

/** The JavaScript client as it is installed: a package of its own, which depends on nothing. */
export function layOutClient(folder: string): void {
  cpSync('dist/client', folder, { recursive: true })
  cpSync('src/client/README.md', path.join(folder, 'README.md'))
  cpSync('LICENSE', path.join(folder, 'LICENSE'))
  writeManifest(folder, {
    name: 'fencing-proxy-client',
    ...pick('version', 'license', 'type'),
    description: 'Takes leases from fencing-proxy, renews them, and adds their tokens to writes.',
    main: './cjs/client.js',
    // Where `require` can load an ES module it does, so that a program has one copy of each error class.
    exports: { 'module-sync': './client.js', require: './cjs/client.js', default: './client.js' },
    sideEffects: false,
  })
}

function pick(...names: string[]): Record<string, unknown> {
  return Object.fromEntries(Object.entries(MANIFEST).filter(([name]) => names.includes(name)))
}

function writeManifest(folder: string, manifest: Record<string, unknown>): void {
  writeFileSync(path.join(folder, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`)
}

function pack(folder: string, out: string): void {
  execFileSync('npm', ['pack', '--silent', '--pack-destination', out, folder])
}

/**
 * Compiles SQLite below `work` as the Dockerfile does, and returns the addon's path. The checkout's addon may be a
 * download that no lock file pins, or have other compiler flags.
 */
function compileAddon(work: string): string {
  const folder = path.join(work, 'better-sqlite3')
  for (const name of ['binding.gyp', 'deps', 'src', 'package.json']) {
    cpSync(`node_modules/better-sqlite3/${name}`, path.join(folder, name), { recursive: true })
  }
  const flags = {
    CFLAGS: '-DHAVE_FDATASYNC -Wno-misleading-indentation',
    CXXFLAGS: undefined,
    CPPFLAGS: undefined,
  }
  execFileSync('npm', ['run', 'build-release'], {
    cwd: folder,
    env: { ...process.env, ...flags, npm_config_nodedir: NODE_PREFIX },
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  return path.join(work, ADDON)
}

/**
 * Each release of Debian and Ubuntu has another Node.js, often one that is too old, and SQLite is compiled for
 * one version. So the package contains the Node.js that runs this, and needs no other.
 */
function makeDebianPackage(program: string, addon: string, out: string): void {
  for (const name of SQLITE) {
    const to = path.join(program, 'node_modules', name)
    cpSync(name === ADDON ? addon : path.join('node_modules', name), to, { recursive: true })
  }
  cpSync(process.execPath, path.join(program, 'node'))
  // Another Node.js may have built `dist`, and this one would ignore its code cache.
  execFileSync(process.execPath, [WARM_UP, program])
  listNode(path.join(program, 'dist/sbom.cdx.json'))

  const debian = path.join(program, 'debian')
  cpSync('deploy/debian', debian, { recursive: true })
  cpSync('deploy/systemd', debian, { recursive: true })
  writeFileSync(path.join(debian, 'changelog'), debianChangelog())
  writeFileSync(path.join(debian, 'copyright'), copyright())
  execFileSync('debian/rules', ['binary'], {
    cwd: program,
    env: { ...process.env, DEB_RULES_REQUIRES_ROOT: 'no' },
    stdio: 'pipe',
  })
  const [file = ''] = readdirSync(path.dirname(program)).filter((name) => name.endsWith('.deb'))
  renameSync(path.join(program, '..', file), path.join(out, file))
}

function listNode(file: string): void {
  const list = JSON.parse(readFileSync(file, 'utf8')) as { readonly components: unknown[] }
  const { node: version } = process.versions
  list.components.push({
    type: 'application',
    name: 'node',
    version,
    cpe: `cpe:2.3:a:nodejs:node.js:${version}:*:*:*:*:*:*:*`,
    purl: `pkg:generic/node@${version}`,
  })
  writeFileSync(file, JSON.stringify(list, null, 2))
}

/** Debian takes the version from here. */
function debianChangelog(): string {
  const control = readFileSync('deploy/debian/control', 'utf8')
  const maintainer = /^Maintainer: (.*)$/m.exec(control)?.[1] ?? ''
  const date = new Date().toUTCString().replace('GMT', '+0000')
  return `fencing-proxy (${VERSION.replace('-', '~')}) stable; urgency=medium

  * See CHANGELOG.md.

 -- ${maintainer}  ${date}
`
}

function copyright(): string {
  // As in the archives of nodejs.org, and in Debian packages.
  const places = ['LICENSE', 'share/doc/nodejs/LICENSE'].map((name) => path.join(NODE_PREFIX, name))
  const file = places.find((place) => existsSync(place))
  if (file === undefined) throw new Error(`the licence of Node.js is missing: ${places.join(', ')}`)
  return `fencing-proxy is under the Apache License 2.0: /usr/share/common-licenses/Apache-2.0

Packages that it contains, with their licences: /usr/lib/fencing-proxy/dist/licenses.txt,
/usr/lib/fencing-proxy/dist/page/licenses.txt, /usr/lib/fencing-proxy/node_modules/*/LICENSE*

Node.js, /usr/lib/fencing-proxy/node:

${readFileSync(file, 'utf8')}`
}
