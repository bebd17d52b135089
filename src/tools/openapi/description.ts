/**
 * Reads the operations of a Swagger 2 or OpenAPI 3 description. Many published descriptions break
 * the specification, so a mistake is an error only if it could hide a write or the type of an id.
 */
import { METHODS as HTTP_METHODS } from 'node:http'
import { READS } from '../../config/config.ts'
import { isMapping } from '../../config/shape.ts'
import { baseOf, baseWarnings, describedBases } from './bases.ts'
import { MAX_PARAMETERS } from './limits.ts'
import type { Operation, Parameter } from './operation.ts'
import { References } from './references.ts'
import { idOf } from './resources.ts'
import {
  DescriptionError,
  child,
  entriesOf,
  errorAt,
  itemsOf,
  optionalText,
  readSource,
  textOf,
  type Node,
} from './source.ts'
import { pathParameter, spellingsOf } from './template.ts'
import { readValues } from './values.ts'

export interface Description {
  readonly title: string
  readonly operations: readonly Operation[]
  readonly warnings: readonly string[]
}

const METHODS = ['get', 'head', 'options', 'trace', 'put', 'post', 'patch', 'delete']
const OTHER_KEYS = ['$ref', 'summary', 'description', 'servers', 'parameters']
const LOCATIONS = ['path', 'query', 'querystring', 'header', 'cookie', 'body', 'formData']
const MISPLACED_KEYS = ['responses', 'requestBody', 'externalDocs', 'components', 'security']

interface Reading {
  readonly references: References
  /** Mistakes that do not affect routes. */
  readonly ignored: DescriptionError[]
  readonly basesOf: (...servers: (Node | undefined)[]) => string[][]
  parameterCount: number
}

/**
 * `basePath` replaces the base paths of the description.
 * @throws DescriptionError
 */
export async function readDescription(file: string, basePath?: string): Promise<Description> {
  const source = readSource(file)
  const root = { source, keys: [], value: source.value }
  checkVersion(root)
  const references = new References()
  const reading: Reading = {
    references,
    ignored: [],
    basesOf: (...servers) =>
      basePath === undefined ? describedBases(root, servers) : [baseOf(basePath)],
    parameterCount: 0,
  }
  const operations: Operation[] = []
  for (const [path, node] of await pathsOf(root, references)) {
    const item = new Map([...entriesOf(await references.follow(node)), ...entriesOf(node)])
    for (const [method, written] of methodsOf(item, reading)) {
      const read = () => readOperation({ path, node, item }, method, written, reading)
      operations.push(
        ...(READS.has(method) ? ((await attempt(read, reading.ignored)) ?? []) : await read()),
      )
      if (reading.parameterCount > MAX_PARAMETERS)
        throw errorAt(written, `exceeds the limit of ${MAX_PARAMETERS} parameters in a description`)
    }
  }
  const warnings = [...references.skipped].map(
    (url) => `${url} was skipped, because nothing is read from the network. Its type is unknown.`,
  )
  const [first, ...others] = reading.ignored
  const more = others.length === 0 ? '' : ` and ${others.length} more mistakes`
  if (first !== undefined) warnings.push(`${first.message}. No route depends on this${more}.`)
  warnings.push(...undescribedNames(operations))
  if (basePath === undefined) warnings.push(...baseWarnings(root, operations))
  return { title: optionalText(child(root, 'info'), 'title') ?? file, operations, warnings }
}

/** Undefined if `read` finds a mistake, which is added to `mistakes`. */
async function attempt<T>(
  read: () => Promise<T>,
  mistakes: DescriptionError[],
): Promise<T | undefined> {
  try {
    return await read()
  } catch (error) {
    if (!(error instanceof DescriptionError)) throw error
    mistakes.push(error)
    return undefined
  }
}

async function readOperation(
  { path, node, item }: { path: string; node: Node; item: ReadonlyMap<string, Node> },
  method: string,
  written: Node,
  reading: Reading,
): Promise<Operation[]> {
  const { references, ignored } = reading
  if (!path.startsWith('/')) throw errorAt(node, 'a path must begin with /')
  const operation = await references.follow(written)
  if (!isMapping(operation.value ?? {})) throw errorAt(operation, 'must be a mapping')
  // The operation's own parameters override those of its path, so they come first.
  const lists = [child(operation, 'parameters'), item.get('parameters')]
  const { parameters, bodies, mistakes, pathMistakes } = await readParameters(lists, reading)
  const spellings = spellingsOf(path, parameters)
  if (spellings === undefined) throw errorAt(node, 'each { needs a name and a matching }')
  const isWrite = !READS.has(method)
  const responses = isWrite
    ? await attempt(() => references.followIfLocal(child(operation, 'responses')), ignored)
    : undefined
  const common = {
    method,
    path,
    bases: reading.basesOf(child(operation, 'servers'), item.get('servers')),
    summary: optionalText(operation, 'summary') ?? optionalText(operation, 'operationId') ?? '',
    parameters,
    takesList:
      isWrite && (await attempt(() => takesList(operation, bodies, references), ignored)) === true,
    statuses: (['201', '202'] as const).filter(
      (status) => responses !== undefined && Object.hasOwn(responses.value ?? {}, status),
    ),
  }
  const operations = spellings.map((spelling) => ({ ...common, ...spelling }))
  const [mistake] = pathMistakes
  if (isWrite && mistake !== undefined && operations.some(lacksIdType)) throw mistake
  ignored.push(...mistakes, ...pathMistakes)
  return operations
}

function lacksIdType(operation: Operation): boolean {
  return idOf(operation).some(
    ({ name, type }) =>
      type === undefined && pathParameter(operation.parameters, name) === undefined,
  )
}

/** Returns one warning for all placeholders in the paths of writes that no parameter describes. */
function undescribedNames(operations: readonly Operation[]): string[] {
  const names = operations
    .filter(({ method }) => !READS.has(method))
    .flatMap(({ method, path, parameters }) =>
      Array.from(path.matchAll(/\{([\w.-]+)\}/g), ([, name = '']) => name)
        .filter((name) => pathParameter(parameters, name) === undefined)
        .map((name) => `{${name}} in ${method} ${path}`),
    )
  const [first, ...others] = new Set(names)
  if (first === undefined) return []
  const more = others.length === 0 ? '' : ` (and ${others.length} more)`
  return [`no parameter describes ${first}${more}, so its type is unknown`]
}

function checkVersion(root: Node): void {
  const version = [child(root, 'openapi'), child(root, 'swagger')].find(
    ({ value }) => value !== undefined,
  )
  if (version === undefined)
    throw errorAt(root, 'not an API description: it has neither the key openapi nor swagger')
  if (!/^(?:2(?:\.0)?|3(?:\.[012](?:\..*)?)?)$/.test(textOf(version).trim())) {
    throw errorAt(
      version,
      `version ${textOf(version)} is not supported; use Swagger 2.0, or OpenAPI 3.0 to 3.2`,
    )
  }
}

async function pathsOf(root: Node, references: References): Promise<[string, Node][]> {
  const paths = await references.follow(child(root, 'paths'))
  if (paths.value === undefined) throw errorAt(paths, 'is missing')
  if (!isMapping(paths.value)) throw errorAt(paths, 'must be a mapping')
  // Azure uses `x-ms-paths` for operations that differ only in their query.
  const entries = [...entriesOf(paths), ...entriesOf(child(root, 'x-ms-paths'))]
  return entries.filter(([key]) => !key.startsWith('x-'))
}

/**
 * The operations of a path item, by method. An unknown key whose value is a mapping is an error,
 * because it may be a misspelt write method.
 */
function methodsOf(item: ReadonlyMap<string, Node>, reading: Reading): [string, Node][] {
  return [...item].flatMap(([key, node]): [string, Node][] => {
    if (key.toLowerCase() === 'query' || HTTP_METHODS.includes(key.toUpperCase()))
      return [[key.toUpperCase(), node]]
    if (key === 'additionalOperations')
      return methodsOf(new Map(entriesOf(node).filter(([name]) => name !== key)), reading)
    if (key === 'x-amazon-apigateway-any-method') {
      return METHODS.filter((method) => !item.has(method)).map((method) => [
        method.toUpperCase(),
        node,
      ])
    }
    if (key.startsWith('x-') || OTHER_KEYS.includes(key)) return []
    const mistake = errorAt(
      node,
      `unknown key; a path has ${[...METHODS, ...OTHER_KEYS].join(', ')}`,
    )
    if (isMapping(node.value) && !MISPLACED_KEYS.includes(key)) throw mistake
    reading.ignored.push(mistake)
    return []
  })
}

/**
 * Reads parameter lists, and collects their mistakes. `pathMistakes` are the mistakes in parameters
 * that may be path parameters.
 */
async function readParameters(lists: readonly (Node | undefined)[], reading: Reading) {
  const { references } = reading
  const parameters: Parameter[] = []
  const bodies: Node[] = []
  const mistakes: DescriptionError[] = []
  const pathMistakes: DescriptionError[] = []
  for (const list of lists.filter((one) => one !== undefined)) {
    const items = await attempt(async () => itemsOf(await references.follow(list)), pathMistakes)
    reading.parameterCount += items?.length ?? 0
    for (const item of items ?? []) {
      const node = await attempt(() => references.follow(item), pathMistakes)
      if (node === undefined) continue
      const location = optionalText(node, 'in')?.trim().toLowerCase()
      const isElsewhere = LOCATIONS.some((one) => one !== 'path' && one.toLowerCase() === location)
      const read = () => readParameter(node, isElsewhere ? location : undefined, references)
      const parameter = await attempt(read, isElsewhere ? mistakes : pathMistakes)
      if (parameter !== undefined) parameters.push(parameter)
      if (location === 'body') bodies.push(node)
    }
  }
  return { parameters, bodies, mistakes, pathMistakes }
}

/** `elsewhere` is the location of a parameter that is not in the path. */
async function readParameter(
  node: Node,
  elsewhere: string | undefined,
  references: References,
): Promise<Parameter> {
  const name = textOf(child(node, 'name'))
  if (elsewhere !== undefined) return { name, location: elsewhere }
  if (textOf(child(node, 'in')).trim().toLowerCase() !== 'path')
    throw errorAt(child(node, 'in'), `must be one of ${LOCATIONS.join(', ')}`)
  const style = optionalText(node, 'style')
  return { name, location: 'path', style, ...(await readValues(node, references)) }
}

async function takesList(
  operation: Node,
  bodies: readonly Node[],
  references: References,
): Promise<boolean> {
  const body = await references.followIfLocal(child(operation, 'requestBody'))
  const media = entriesOf(child(body, 'content')).map(([, one]) => one)
  for (const one of [...media, ...bodies]) {
    const schema = await references.followIfLocal(child(one, 'schema'))
    // Generators wrap a reference in `allOf`.
    const wrapped = await references.followIfLocal(child(child(schema, 'allOf'), '0'))
    if ([schema, wrapped].flatMap((each) => child(each, 'type').value).includes('array'))
      return true
  }
  return false
}
