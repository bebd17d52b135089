import { execFileSync } from 'node:child_process'
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
} from 'node:fs'
import path from 'node:path'
import { CLI } from '../../support/built.ts'
import { releasedCli } from '../../support/releases.ts'
import { CACHE } from '../../support/tools.ts'

/** A Node.js that runs what is measured. */
export interface Runtime {
  readonly version: string
  readonly node: string
  /** The sidecar's program, with an SQLite that is compiled for this version. */
  readonly cli: string
  /** The sidecar's options for Node.js, in place of the image's. */
  readonly options?: readonly string[]
}

/** The Node.js that runs the benchmark itself. */
export const OWN: Runtime = { version: process.versions.node, node: process.execPath, cli: CLI }

/** `OWN`, and the image's Node.js if that is another version. */
export function findRuntimes(base: string, say: (message: string) => void): Runtime[] {
  const [, version = ''] = /^ARG NODE_VERSION=(\S+)/m.exec(readFileSync('Dockerfile', 'utf8')) ?? []
  if (OWN.version === version) return [OWN]
  try {
    return [OWN, installRuntime(version, base, say)]
  } catch (error) {
    say(`Without Node.js ${version}, which the image has: ${String(error)}`)
    return [OWN]
  }
}

/** Installs Node.js and SQLite's driver for it, which later runs use again, and the sidecar below `base`. */
function installRuntime(version: string, base: string, say: (message: string) => void): Runtime {
  const { version: sqlite } = JSON.parse(
    readFileSync('node_modules/better-sqlite3/package.json', 'utf8'),
  ) as { version: string }
  const home = path.join(CACHE, `node-${version}-sqlite-${sqlite}`)
  if (!existsSync(home)) {
    say(`Installing Node.js ${version} and compiling SQLite for it, once. This takes some minutes.`)
    mkdirSync(CACHE, { recursive: true })
    const folder = mkdtempSync(`${home}-`)
    try {
      // It holds the official build, which the image has, too. Other builds take more CPU time.
      const archive = `node-${process.platform}-${process.arch}@${version}`
      const [name = ''] = run('npm', ['pack', '--silent', '--pack-destination', folder, archive])
        .trim()
        .split('\n')
      run('tar', ['-xzf', path.join(folder, name), '--strip-components=1', '-C', folder])
      rmSync(path.join(folder, name))
      const PATH = `${folder}/bin:${process.env['PATH'] ?? ''}`
      const packages = ['--prefix', path.join(folder, 'sidecar'), `better-sqlite3@${sqlite}`]
      run('npm', ['install', ...packages], { ...process.env, PATH, npm_config_nodedir: folder })
      // Rename, so that an interrupted run leaves nothing incomplete there.
      renameSync(folder, home)
    } finally {
      rmSync(folder, { recursive: true, force: true })
    }
  }

  const node = path.join(home, 'bin/node')
  const modules = path.join(home, 'sidecar/node_modules')
  const sidecar = path.join(base, version)
  const cli = copyProgram('.', sidecar, modules)
  // As the build of the image does.
  run(node, ['deploy/release/warm-up.js', sidecar])
  return { version, node, cli }
}

/** The last release, on the Node.js of `runtime`. */
export async function releaseOn(runtime: Runtime): Promise<Runtime> {
  const cli = await releasedCli()
  if (runtime.node === OWN.node) return { ...runtime, cli }
  const sidecar = path.resolve(runtime.cli, '../..')
  const modules = path.join(sidecar, 'node_modules')
  return { ...runtime, cli: copyProgram(path.resolve(cli, '../..'), `${sidecar}-release`, modules) }
}

/** Returns the path of the copy's `cli.js`. */
function copyProgram(from: string, to: string, modules: string): string {
  rmSync(to, { recursive: true, force: true })
  for (const part of ['dist', 'package.json'])
    cpSync(path.join(from, part), path.join(to, part), { recursive: true })
  symlinkSync(modules, path.join(to, 'node_modules'))
  return path.join(to, 'dist/cli.js')
}

function run(command: string, args: readonly string[], env = process.env): string {
  return execFileSync(command, args, { env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] })
}
