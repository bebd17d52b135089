/**
 * Compiles the tests and all that they import into `build/`, file by file. `check.js` checks the types.
 *
 * The tests start hundreds of processes and threads, and each would load hundreds of files. So the
 * threads and the largest dependencies are bundled, as they are in `dist/`.
 */
import { readdirSync } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import path from 'node:path'
import { build } from 'esbuild'

const THREADS = ['src/store/sqlite/worker.ts', 'src/telemetry/history/worker.ts']

/** The packages to bundle, each with all the paths in it that the sources or the tests import. */
const PACKAGES = {
  fastify: ['.'],
  pino: ['.'],
  'prom-client': ['.'],
  yaml: ['.'],
  zod: ['.', './v4/core'],
}

const COMMON = { platform: 'node', target: 'node20.19', logLevel: 'warning' }

// Node looks for a package here before it looks in the checkout's `node_modules`.
const MODULES = 'build/node_modules'

await rm(MODULES, { recursive: true, force: true })
await Promise.all([
  compileFiles(),
  bundleThreads(),
  bundleFastCheck(),
  ...Object.entries(PACKAGES).map(([name, paths]) => bundlePackage(name, paths)),
])

async function compileFiles() {
  const entryPoints = ['src', 'test', 'deploy/release']
    .flatMap((root) => readdirSync(root, { recursive: true }).map((name) => `${root}/${name}`))
    .filter((file) => /(?<!\.d)\.ts$/.test(file) && !THREADS.includes(file))
    .filter((file) => !/^src\/admin\/ui\/|\/node_modules\//.test(file))
  const { outputFiles } = await build({
    ...COMMON,
    entryPoints,
    outbase: '.',
    outdir: 'build',
    write: false,
  })
  for (const { path: file, text } of outputFiles) {
    await write(file, text.replace(/\b((?:from |import |import\()"\.[^"]*)\.ts"/g, '$1.js"'))
  }
}

function bundleThreads() {
  return build({
    ...COMMON,
    entryPoints: THREADS,
    outbase: '.',
    outdir: 'build',
    bundle: true,
    format: 'esm',
    external: ['better-sqlite3'],
  })
}

async function bundleFastCheck() {
  const folder = `${MODULES}/fast-check`
  const outfile = `${folder}/index.js`
  await build({ ...COMMON, entryPoints: ['.ci/seed.js'], outfile, bundle: true, format: 'esm' })
  await write(`${folder}/package.json`, JSON.stringify({ type: 'module', exports: './index.js' }))
}

/** Each path gets a small CommonJS file, in which Node finds the names of the exports without reading the bundle. */
async function bundlePackage(name, paths) {
  const folder = `${MODULES}/${name}`
  const imports = paths.map((subpath) => `require('${path.join(name, subpath)}')`)
  await build({
    ...COMMON,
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

async function write(file, text) {
  await mkdir(path.dirname(file), { recursive: true })
  await writeFile(file, text)
}
