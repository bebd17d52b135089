/**
 * Bundles the program into `dist/`, and the web UI into `dist/page/`. Only the SQLite driver stays a package, because
 * it is a native addon. All files of the program are CommonJS, which Node loads faster than ES modules.
 *
 * `dist/cli.js` runs one of two bundles with its code cache. A bundle is read whole, so an upgrade can replace it under
 * a running proxy. An `import()` only delays the evaluation of its module.
 *
 * With the argument `program`, it leaves out the client and the SBOM, which need more development dependencies.
 */
import { execFileSync } from 'node:child_process'
import { realpathSync } from 'node:fs'
import { chmod, copyFile, mkdir, readFile, readdir, rm, writeFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'

const root = new URL('../../', import.meta.url)
const dist = new URL('dist/', root)

/**
 * Embeds undici's build of llhttp as a binary asset. Its module exports a Buffer, and esbuild's CommonJS interop
 * would define one getter for each byte, which costs 20 MB.
 */
const wasmAsset = {
  name: 'wasm-asset',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^undici\/.*-wasm\.js$/ }, ({ path }) => ({ path, namespace: 'wasm' }))
    onLoad({ filter: /./, namespace: 'wasm' }, async ({ path }) => ({
      contents: (await import(path)).default,
      loader: 'binary',
    }))
  },
}

/** Leaves out the commands that `src/cli/program.ts` imports only if the command is none of `CLIENT_COMMANDS`. */
const onlyClientCommands = {
  name: 'only-client-commands',
  setup({ onResolve }) {
    onResolve({ filter: /^\.\/(tools|commands\/(serve|check|init))\.ts$/ }, ({ path, kind }) =>
      kind === 'dynamic-import' ? { path, external: true } : undefined,
    )
  },
}

/**
 * Removes the debug output of the package `yaml`. With LOG_STREAM or LOG_TOKENS in the environment, it would print the
 * configuration, passwords included, to stdout. It also looks one of them up for every token.
 */
const quietYaml = {
  name: 'quiet-yaml',
  setup({ onLoad }) {
    onLoad({ filter: /\byaml.dist.*(composer|parser)\.js$/ }, async ({ path }) => ({
      contents: (await readFile(path, 'utf8')).replace(/\w+\.env\.LOG_(STREAM|TOKENS)/g, 'false'),
    }))
  },
}

/**
 * Leaves out of the page what it imports, but does not use. A topic of the findings has its rules beside its words,
 * and only the rules need the rest of the proxy, and Node.
 */
const onlyWhatIsUsed = {
  name: 'only-what-is-used',
  setup({ onResolve }) {
    onResolve({ filter: /^node:/ }, ({ path }) => ({ path, external: true, sideEffects: false }))
    onResolve({ filter: /^\..*\.ts$/ }, ({ path, resolveDir }) => ({
      path: resolve(resolveDir, path),
      sideEffects: false,
    }))
  },
}

/** The sources of the threads and of `run`'s watchdog, by their path in `dist/`. `src/base/paths.ts` finds them there. */
const OTHER_ENTRY_POINTS = {
  'stores/sqlite/worker': 'src/stores/sqlite/worker.ts',
  'evidence/history/worker': 'src/evidence/history/worker.ts',
  'cli/commands/run/watchdog-program': 'src/cli/commands/run/watchdog-program.ts',
}

const common = {
  absWorkingDir: fileURLToPath(root),
  bundle: true,
  format: 'esm',
  metafile: true,
  logLevel: 'warning',
}

const forNode = {
  ...common,
  format: 'cjs',
  platform: 'node',
  target: 'node20.19',
  // A script of `node:vm` has no `import()`.
  supported: { 'dynamic-import': false },
  external: ['better-sqlite3', 'pg-native'],
  outdir: 'dist',
  // `src/telemetry/failure.ts` reads them.
  sourcemap: 'linked',
  sourcesContent: false,
  // Node keeps the code in memory. Its names stay, because stack traces and profiles show them.
  minifyWhitespace: true,
  lineLimit: 200,
}

// The build of the tests imports this file, too.
if (realpathSync(process.argv[1]) === import.meta.filename) await bundle(process.argv[2])

async function bundle(part) {
  await mkdir(dist, { recursive: true })
  // The compiler writes the client there, and its incremental build state.
  const isKept = (name) => name === 'client' || name.endsWith('.tsbuildinfo')
  for (const name of await readdir(dist)) {
    if (!isKept(name)) await rm(new URL(name, dist), { recursive: true })
  }
  await writeFile(new URL('package.json', dist), '{ "type": "commonjs" }\n')
  const [program, client, page] = await Promise.all([
    bundleCommands('program'),
    bundleCommands('client', onlyClientCommands),
    bundlePage('dist/page'),
    build({ ...forNode, entryPoints: OTHER_ENTRY_POINTS }),
  ])
  await bundleLoader(scriptOf(program), scriptOf(client))
  await writeFile(new URL('licenses.txt', dist), await licencesOf(program))
  execFileSync(process.execPath, ['deploy/release/warm-up.js', '.'], {
    cwd: root,
    stdio: 'inherit',
  })
  if (part === 'program') return
  await buildCommonJsClient()
  await listPackages([program, page])
}

/** Writes a script whose value is a function, for `loader.cjs`. */
async function bundleCommands(name, ...plugins) {
  const result = await build({
    ...forNode,
    entryPoints: { [name]: 'src/cli.ts' },
    // One level below `dist`, as `src/base/paths.ts` expects. With the hash, no other version's source map is read.
    entryNames: 'bundles/[name]-[hash]',
    plugins: [wasmAsset, quietYaml, ...plugins],
    define: { 'import.meta.url': 'bundleUrl' },
    banner: { js: '(function (require, bundleUrl) {' },
    footer: { js: '})' },
  })
  // esbuild leaves other characters in regular expressions and comments.
  const file = new URL(scriptOf(result), root)
  const escape = (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
  await writeFile(file, (await readFile(file, 'utf8')).replace(/[^\0-\x7f]/g, escape))
  return result
}

function scriptOf({ metafile }) {
  return Object.keys(metafile.outputs).find((file) => file.endsWith('.js'))
}

async function bundleLoader(program, client) {
  const contents = `#!/usr/bin/env node
    const { load } = require('./deploy/release/loader.cjs')
    const { CLIENT_COMMANDS } = require('./src/cli/client-commands.ts')
    const bundle = CLIENT_COMMANDS.includes(process.argv[2]) ? '${client}' : '${program}'
    load(__dirname + '/..', bundle).run()`
  await build({
    ...common,
    stdin: { contents, resolveDir: fileURLToPath(root) },
    format: 'cjs',
    platform: 'node',
    outfile: 'dist/cli.js',
  })
  await chmod(new URL('cli.js', dist), 0o755)
}

/** Bundles the web UI into `outdir`, a path from the root of the checkout. */
export async function bundlePage(outdir) {
  const page = await build({
    ...common,
    entryPoints: ['src/page/page.tsx', 'src/page/page.css'],
    outdir,
    tsconfig: 'src/page/tsconfig.json',
    minify: true,
    target: ['chrome120', 'firefox125', 'safari17.4'],
    loader: { '.woff2': 'file' },
    assetNames: '[name]',
    plugins: [onlyWhatIsUsed],
  })
  for (const file of ['index.html', 'icon.svg']) {
    await copyFile(new URL(`src/page/${file}`, root), new URL(`${outdir}/${file}`, root))
  }
  await writeFile(new URL(`${outdir}/licenses.txt`, root), await licencesOf(page))
  return page
}

/** The types are copied too, because TypeScript takes their module format from the nearest package.json. */
async function buildCommonJsClient() {
  await build({
    ...common,
    entryPoints: ['src/client/client.ts'],
    outdir: 'dist/client/cjs',
    format: 'cjs',
    platform: 'node',
    target: 'es2022',
  })
  const client = new URL('client/', dist)
  await writeFile(new URL('package.json', client), '{ "type": "module" }\n')
  await writeFile(new URL('cjs/package.json', client), '{ "type": "commonjs" }\n')
  for (const name of await readdir(client)) {
    if (name.endsWith('.d.ts'))
      await copyFile(new URL(name, client), new URL(`cjs/${name}`, client))
  }
}

/** Writes a CycloneDX SBOM, because vulnerability scanners cannot find packages in a bundle. */
async function listPackages(builds) {
  const beside = ['better-sqlite3', 'bindings', 'file-uri-to-path'].map((name) => [
    `node_modules/${name}/package.json`,
    { bytesInOutput: 1 },
  ])
  const all = builds.map(({ metafile }) => metafile)
  const inputs = Object.assign({}, ...all.map(({ inputs }) => inputs))
  const outputs = Object.assign({}, ...all.map(({ outputs }) => outputs))
  outputs.node_modules = { imports: [], inputs: Object.fromEntries(beside) }
  for (const output of Object.values(outputs)) {
    // Modules from the plugins above have no path that the tool could resolve.
    const files = Object.entries(output.inputs).filter(([file]) => !/^[a-z-]+:/.test(file))
    output.inputs = Object.fromEntries(files)
  }
  const metafile = new URL('.metafile.json', dist)
  await writeFile(metafile, JSON.stringify({ inputs, outputs }))
  const tool = 'node_modules/@cyclonedx/cyclonedx-esbuild/bin/cyclonedx-esbuild-cli.js'
  const to = ['--validate', '--output-reproducible', '--output-file', 'dist/sbom.cdx.json']
  execFileSync(process.execPath, [tool, ...to, fileURLToPath(metafile)], {
    cwd: fileURLToPath(root),
    stdio: 'pipe',
  })
  await rm(metafile)
}

/**
 * The licences of the packages that went into a build, with their notices. `notices/` has those that a package's
 * licence files lack: they are only in its README or its sources, or belong to code that it embeds.
 */
async function licencesOf({ metafile }) {
  const notices = new URL('notices/', import.meta.url)
  const supplied = await readdir(notices)
  const inputs = Object.values(metafile.outputs).flatMap((output) => Object.keys(output.inputs))
  const folders = new Set(
    inputs.flatMap((file) => /^(.*node_modules\/(?:@[^/]+\/)?[^/]+)\//.exec(file)?.[1] ?? []),
  )
  const texts = [...folders].sort().map(async (folder) => {
    const names = await readdir(new URL(folder, root))
    const files = names.filter((name) => /^(licen[cs]e|notice|copying)/i.test(name))
    const { name, version, license } = JSON.parse(
      await readFile(new URL(`${folder}/package.json`, root), 'utf8'),
    )
    const contents = files.map((file) => readFile(new URL(`${folder}/${file}`, root), 'utf8'))
    const notice = `${name.replace('/', '+')}.txt`
    if (supplied.includes(notice)) contents.push(readFile(new URL(notice, notices), 'utf8'))
    return [`${name} ${version} (${license})`, ...(await Promise.all(contents))].join('\n\n')
  })
  return (await Promise.all(texts)).join('\n\n\n')
}
