/** Runs in Stryker's copy of the checkout, and compiles the source file that has the mutants. */
import { readFileSync, writeFileSync } from 'node:fs'
import { transformSync } from 'esbuild'

const [, , source = ''] = process.argv
const { code } = transformSync(readFileSync(source, 'utf8'), { loader: 'ts', target: 'node20.19' })
const compiled = code.replace(/\b(from "\.[^"]*)\.ts"/g, '$1.js"')
writeFileSync(`build/${source.replace(/\.ts$/, '.js')}`, compiled)
