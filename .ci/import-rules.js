/** ESLint rules for the imports between files in `src/`. Type imports and `import()` count, also in a cycle. */
import { existsSync, readFileSync, statSync } from 'node:fs'
import path from 'node:path'
import ts from 'typescript'

const SRC = path.resolve(import.meta.dirname, '../src')

const nameOf = (file) => path.relative(SRC, file)

/** `cli.ts` counts as part of the folder `cli`. Each folder in `core` and `tools` has its own rules. */
function folderOf(file) {
  const [first, second] = nameOf(file).split(path.sep)
  return ['core', 'tools'].includes(first) ? `${first}/${second}` : path.basename(first, '.ts')
}

/** The relative imports of a file, with their offsets in `text`. */
function importsIn(file, text) {
  return ts
    .preProcessFile(text)
    .importedFiles.filter(({ fileName }) => fileName.startsWith('.'))
    .map(({ fileName, pos }) => ({ target: path.resolve(path.dirname(file), fileName), pos }))
}

const cache = new Map()

function importsOnDisk(file) {
  if (!existsSync(file)) return []
  const { mtimeMs } = statSync(file)
  if (cache.get(file)?.mtimeMs !== mtimeMs) {
    cache.set(file, { mtimeMs, imports: importsIn(file, readFileSync(file, 'utf8')) })
  }
  return cache.get(file).imports
}

/** A chain of imports from one file to another, or undefined. */
function findChain(from, to, visited = new Set()) {
  if (from === to) return [to]
  if (visited.has(from)) return undefined
  visited.add(from)
  for (const { target } of importsOnDisk(from)) {
    const rest = findChain(target, to, visited)
    if (rest !== undefined) return [from, ...rest]
  }
  return undefined
}

/** A rule that calls `check` for each import, and reports the message that it returns. */
function importRule(check) {
  return {
    meta: { type: 'problem', schema: [{ type: 'object' }] },
    create: (context) => ({
      Program() {
        const { filename, sourceCode, options } = context
        for (const { target, pos } of importsIn(filename, sourceCode.text)) {
          const message = check(filename, target, options[0])
          if (message) context.report({ message, loc: sourceCode.getLocFromIndex(pos) })
        }
      },
    }),
  }
}

export const rules = {
  direction: importRule((file, target, allowed) => {
    const [from, to] = [folderOf(file), folderOf(target)]
    if (from === to || allowed[from]?.includes(to)) return undefined
    if (['model', 'base'].includes(to) && !['base', 'client'].includes(from)) return undefined
    return `${from} may not import ${to}; see MAY_IMPORT in eslint.config.js`
  }),
  'no-cycle': importRule((file, target) => {
    const chain = findChain(target, file)
    return chain && `import cycle: ${[file, ...chain].map(nameOf).join(' → ')}`
  }),
}
