/** `npm run typecheck`: checks the types of the sources and the tests. The linter imports its compiler programs. */
import path from 'node:path'
import ts from 'typescript'

/** The first has all of `src/` but the page, which runs in browsers. */
export const [program, page] = ['test/tsconfig.json', 'src/page/tsconfig.json'].map(createProgram)

// The page imports the types of the admin API, whose files the first program checks.
const pageFiles = page.getRootFileNames().map((name) => page.getSourceFile(name))
const errors = ts.sortAndDeduplicateDiagnostics([
  ...ts.getPreEmitDiagnostics(program),
  ...pageFiles.flatMap((file) => ts.getPreEmitDiagnostics(page, file)),
])
process.stdout.write(ts.formatDiagnostics(errors, ts.createCompilerHost({})))
if (errors.length > 0) process.exitCode = 1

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
