/** Reads the configuration file into plain values, and finds their positions for error messages. */
import { resolve } from 'node:path'
import { Composer, LineCounter, isMap, isNode, isScalar, visit } from 'yaml'
import type { Document } from 'yaml'
import { codeOf, messageOf } from '../base/errors.ts'
import { MAX_FILE_BYTES } from '../base/regular-file.ts'
import { containsLogin, MASK, readFailure } from '../base/secrets.ts'
import { readTextFile } from '../base/text-file.ts'
import type { ConfigError } from './errors.ts'
import { readPlainYaml } from './plain-yaml.ts'
import { MAX_ROUTES } from './routes.ts'
import { plainWhitespace } from './whitespace.ts'
import { reportableErrors, yamlErrorOf } from './yaml-errors.ts'
import { resolveAliases, syntaxOf } from './yaml-limits.ts'

export interface FileOptions {
  /** The content of the file if the caller has already read it, or the error from that read. */
  readonly text?: string | Error | undefined
  /** The directory that the file's name is relative to. Default: the working directory. */
  readonly cwd?: string | undefined
  /** Uses the readable part of a file that has syntax errors. */
  readonly lenient?: boolean | undefined
}

export interface SettingsFile {
  readonly settings: unknown
  from(path: readonly PropertyKey[]): string
}

/**
 * The range of file lengths that use the fast path. A shorter file gains nothing from it, and a
 * longer one could exhaust the memory.
 */
const FAST_PATH = { from: 8_000, to: 2_000_000 }

const SECOND_DOCUMENT =
  'a second document begins here; remove the line ---, and whatever does not belong in this file'

export function readSettingsFile(
  name: string,
  options: FileOptions,
): SettingsFile | { errors: ConfigError[] } {
  let text: string
  try {
    if (options.text instanceof Error) throw options.text
    text = options.text ?? readTextFile(resolve(options.cwd ?? '', name), MAX_FILE_BYTES)
  } catch (error) {
    // The user may have passed the text of a configuration, with a password, as the file name.
    const shown = containsLogin(name) ? MASK : name
    return { errors: [errorAt('', `the configuration file ${shown} ${reasonOf(error)}`)] }
  }
  text = plainWhitespace(text)
  const isLarge = text.length >= FAST_PATH.from && text.length <= FAST_PATH.to
  const values = isLarge ? readPlainYaml(text, MAX_ROUTES) : undefined
  if (values === undefined) return tryParse(name, text, options.lenient === true)
  // Only error messages need positions.
  let parsed: ReturnType<typeof tryParse> | undefined
  return {
    settings: withoutExtensions(values),
    from(path) {
      parsed ??= tryParse(name, text, true)
      return 'errors' in parsed ? name : parsed.from(path)
    },
  }
}

function tryParse(name: string, text: string, isLenient: boolean): ReturnType<typeof parse> {
  try {
    return parse(name, text, isLenient)
  } catch (error) {
    return { errors: [errorAt(name, messageOf(error))] }
  }
}

function parse(
  name: string,
  text: string,
  isLenient: boolean,
): SettingsFile | { errors: ConfigError[] } {
  const lines = new LineCounter()
  const at = (offset: number) => {
    const { line, col } = lines.linePos(offset)
    return `${name}:${line}:${col}`
  }
  const [document, second] = documentsOf(text, lines)
  if (document === undefined) return { settings: undefined, from: () => name }

  // The only warnings are about tags that YAML's core schema does not know.
  const problems = reportableErrors([...document.errors, ...document.warnings])
  const errors = problems.map(({ code, message, pos }) => {
    const error = yamlErrorOf(text, { code, message, ...lines.linePos(pos[0]) })
    return errorAt(`${name}:${error.line}:${error.col}`, error.explanation)
  })
  if (second !== undefined && errors.length === 0) {
    errors.push(errorAt(at(second.range[0]), SECOND_DOCUMENT))
  }
  if (errors.length > 0 && !isLenient) return { errors }
  return { settings: valuesOf(document, lines), from: (path) => locate(document, path, at) ?? name }
}

/** The documents that have content or errors. A leading or trailing `---` adds none. */
function* documentsOf(text: string, lines: LineCounter): Generator<Document.Parsed, void> {
  const composer = new Composer({ merge: true, logLevel: 'error' })
  for (const document of composer.compose(syntaxOf(text, lines), true, text.length)) {
    const { contents, errors } = document
    const isEmpty = contents === null || (isScalar(contents) && contents.value === null)
    if (!isEmpty || errors.length > 0) yield document
  }
}

function valuesOf(document: Document.Parsed, lines: LineCounter): unknown {
  visit(document, {
    // A number that would lose digits stays text: the token 1.10 is not 1.1.
    Scalar(_key, node) {
      if (typeof node.value === 'number' && String(node.value) !== node.source) {
        node.value = node.source
      }
    },
  })
  resolveAliases(document, lines)
  const values: unknown = document.toJS({ reviver: toPlainValue })
  return isMap(document.contents) ? withoutExtensions(values as object) : values
}

/**
 * Converts the Map of `!!omap` and the Set of `!!set`. Otherwise the schema would accept them as
 * empty mappings.
 */
function toPlainValue(_key: unknown, value: unknown): unknown {
  if (value instanceof Map) return Object.fromEntries(value)
  return value instanceof Set ? [...value] : value
}

/**
 * Removes the top-level keys that are not settings. As in Compose files, `x-` keys hold anchors.
 * `$schema` is for editors.
 */
function withoutExtensions(values: object): object {
  return Object.fromEntries(Object.entries(values).filter(([key]) => !/^(x-|\$schema$)/.test(key)))
}

function errorAt(from: string, allowed: string): ConfigError {
  return { path: '', from, found: '', allowed }
}

/** The position of the node at `path`, or of its nearest ancestor. */
function locate(
  document: Document.Parsed,
  path: readonly PropertyKey[],
  at: (offset: number) => string,
): string | undefined {
  for (let length = path.length; length > 0; length--) {
    const node = document.getIn(path.slice(0, length), true)
    if (isNode(node) && node.range) return at(node.range[0])
  }
  return undefined
}

function reasonOf(error: unknown): string {
  const code = codeOf(error)
  switch (code) {
    case 'ENOENT':
    case 'ENOTDIR':
      return 'does not exist'
    case 'EACCES':
      return 'may not be read by this user'
    case 'EISDIR':
      return 'is a directory'
    default:
      return readFailure(error)
  }
}
