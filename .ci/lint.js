/**
 * `npm run lint`: checks the types, runs the linter, and checks the format. The linter's rules need all types too, so
 * both use the same compiler programs, and each type is worked out once.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import path from 'node:path'
import { ESLint } from 'eslint'
import ts from 'typescript'

const PRETTIER = 'prettier --check . --log-level warn --cache --cache-location build/.prettier'
const formatCheck = once(spawn('npx', PRETTIER.split(' '), { stdio: 'inherit' }), 'exit')

/** The first has all of `src/` but the page, which runs in browsers. */
const [program, page] = ['test/tsconfig.json', 'src/diagnostics/ui/tsconfig.json'].map(
  createProgram,
)

// The page imports the types of the admin API, whose files the first program checks.
const pageFiles = page.getRootFileNames().map((name) => page.getSourceFile(name))
const errors = ts.sortAndDeduplicateDiagnostics([
  ...ts.getPreEmitDiagnostics(program),
  ...pageFiles.flatMap((file) => ts.getPreEmitDiagnostics(page, file)),
])
process.stdout.write(ts.formatDiagnostics(errors, ts.createCompilerHost({})))

const eslint = new ESLint({
  overrideConfig: {
    files: ['**/*.{ts,tsx}'],
    languageOptions: { parserOptions: { project: null, programs: [program, page] } },
  },
})
const results = await eslint.lintFiles('.')
const formatter = await eslint.loadFormatter()
process.stdout.write(await formatter.format(results))
const [formatStatus] = await formatCheck
const hasLintErrors = results.some(({ errorCount }) => errorCount > 0)
process.exitCode = errors.length > 0 || hasLintErrors || formatStatus !== 0 ? 1 : 0

function createProgram(file) {
  const config = ts.getParsedCommandLineOfConfigFile(path.resolve(file), undefined, {
    ...ts.sys,
    onUnRecoverableConfigFileDiagnostic({ messageText }) {
      throw new Error(ts.flattenDiagnosticMessageText(messageText, '\n'))
    },
  })
  return ts.createProgram({
    rootNames: config.fileNames,
    options: config.options,
    configFileParsingDiagnostics: config.errors,
  })
}
