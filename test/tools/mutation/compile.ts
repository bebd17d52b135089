/** Prepares Stryker's copy of the checkout: compiles the file that has the mutants, and turns the last check off. */
import { readFileSync, writeFileSync } from 'node:fs'
import { transformSync } from 'esbuild'

const [, , source = ''] = process.argv
const { code } = transformSync(readFileSync(source, 'utf8'), { loader: 'ts', target: 'node20.19' })
const compiled = code.replace(/\b(from "\.[^"]*)\.ts"/g, '$1.js"')
writeFileSync(`build/${source.replace(/\.ts$/, '.js')}`, compiled)

// The last check repeats a rule of the barrier. It would refuse the stale writes that a test has to notice.
writeFileSync('build/src/fence/last-check.js', 'export function findOutOfOrder() {}\n')
