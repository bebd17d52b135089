/** Prepares Stryker's copy of the checkout, so that the tests, their threads and their programs all run the mutants. */
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { transformSync } from 'esbuild'
import { SQLITE_THREAD } from './stryker.ts'

function compile(source: string): void {
  const text = readFileSync(source, 'utf8')
  const { code } = transformSync(text, { loader: 'ts', target: 'node20.19' })
  const compiled = code.replace(/\b((?:from |import |import\()"\.[^"]*)\.ts"/g, '$1.js"')
  writeFileSync(`build/${source.replace(/\.ts$/, '.js')}`, compiled)
}

const [, , source = ''] = process.argv
compile(source)

// The build bundles the thread and the program, and a bundle would hold the file without its mutants.
if (/^src\/(stores|core\/store)\//.test(source)) compile(SQLITE_THREAD)
mkdirSync('dist')
writeFileSync('dist/cli.js', "import '../build/src/cli.js'\n")

// Under root, some tests load the code as another user.
chmodSync('.', 0o755)

// The last check repeats a rule of the barrier. It would refuse the stale writes that a test has to notice.
writeFileSync('build/src/core/fence/last-check.js', 'export function findOutOfOrder() {}\n')
