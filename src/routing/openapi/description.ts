/**
 * Reads the operations of a Swagger 2 or OpenAPI 3 description. It validates only what it reads,
 * because many published descriptions break the specification in parts that do not affect routing.
 */
import { METHODS as HTTP_METHODS } from 'node:http'
import { READS } from '../../config/config.ts'
import { isMapping } from '../../config/shape.ts'
import { baseOf, describedBases } from './bases.ts'
import { MAX_PARAMETERS } from './limits.ts'
import { segmentsOf, type Operation, type Parameter } from './operation.ts'
import { References } from './references.ts'
import { child, entriesOf, errorAt, itemsOf, readSource, textOf, type Node } from './source.ts'

export interface Description {
  readonly title: string
  readonly operations: readonly Operation[]
  readonly warnings: readonly string[]
}

const METHODS = ['get', 'head', 'options', 'trace', 'put', 'post', 'patch', 'delete']
const OTHER_KEYS = ['$ref', 'summary', 'description', 'servers', 'parameters']
const LOCATIONS = ['path', 'query', 'querystring', 'header', 'cookie', 'body', 'formData']
const TYPES = ['integer', 'string', 'number', 'boolean', 'array', 'object']

/**
 * `basePath` replaces the base paths of the description.
 * @throws DescriptionError
 */
export async function readDescription(file: string, basePath?: string): Promise<Description> {
  const source = readSource(file)
  const root = { source, keys: [], value: source.value }
  checkVersion(root)
  const references = new References()
  const basesOf = (...servers: (Node | undefined)[]) =>
    basePath === undefined ? describedBases(root, servers) : [baseOf(basePath)]

  const operations: Operation[] = []
  let parameterCount = 0
  for (const [path, node] of await pathsOf(root, references)) {
    if (!path.startsWith('/')) throw errorAt(node, 'a path must begin with /')
    const item = new Map([...entriesOf(await references.follow(node)), ...entriesOf(node)])
    for (const [method, written] of methodsOf(item)) {
      const operation = await references.follow(written)
      if (!isMapping(operation.value)) throw errorAt(operation, 'must be a mapping')
      // The operation's own parameters override those of its path, so they come first.
      const lists = [child(operation, 'parameters'), item.get('parameters')]
      const nodes = await parameterNodes(lists, references)
      parameterCount += nodes.length
      if (parameterCount > MAX_PARAMETERS)
        throw errorAt(
          operation,
          `exceeds the limit of ${MAX_PARAMETERS} parameters in a description`,
        )
      const parameters: Parameter[] = []
      for (const one of nodes) parameters.push(await parameterOf(one, references))
      const segments = segmentsOf(path, parameters)
      if (segments === undefined) throw errorAt(node, 'each { needs a name and a matching }')
      operations.push({
        method,
        path,
        segments,
        bases: basesOf(child(operation, 'servers'), item.get('servers')),
        summary: optionalText(operation, 'summary') ?? optionalText(operation, 'operationId') ?? '',
        parameters,
        takesList: !READS.has(method) && (await takesList(operation, nodes, references)),
      })
    }
  }
  const warnings = [...references.skipped].map(
    (url) => `${url} was skipped, because nothing is read from the network. Its type is unknown.`,
  )
  warnings.push(...undescribedNames(operations))
  return { title: optionalText(child(root, 'info'), 'title') ?? file, operations, warnings }
}

/** One warning for all of them. */
function undescribedNames(operations: readonly Operation[]): string[] {
  const [first, ...others] = operations
    .filter(({ method }) => !READS.has(method))
    .flatMap(({ method, path, parameters }) =>
      Array.from(path.matchAll(/\{([\w.-]+)\}/g), ([, name = '']) => name)
        .filter((name) => !parameters.some((one) => one.name === name))
        .map((name) => `{${name}} in ${method} ${path}`),
    )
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
  // Azure lists operations that differ only in their query separately.
  const entries = [...entriesOf(paths), ...entriesOf(child(root, 'x-ms-paths'))]
  return entries.filter(([key]) => !key.startsWith('x-'))
}

/** The operations of a path item, by method. An unknown key is an error, because it may be a misspelt write. */
function methodsOf(item: ReadonlyMap<string, Node>): [string, Node][] {
  return [...item].flatMap(([key, node]): [string, Node][] => {
    if (key.toLowerCase() === 'query' || HTTP_METHODS.includes(key.toUpperCase()))
      return [[key.toUpperCase(), node]]
    if (key === 'additionalOperations')
      return methodsOf(new Map(entriesOf(node).filter(([name]) => name !== key)))
    if (key === 'x-amazon-apigateway-any-method') {
      return METHODS.filter((method) => !item.has(method)).map((method) => [
        method.toUpperCase(),
        node,
      ])
    }
    if (key.startsWith('x-') || OTHER_KEYS.includes(key)) return []
    throw errorAt(node, `unknown key; a path has ${[...METHODS, ...OTHER_KEYS].join(', ')}`)
  })
}

async function parameterNodes(
  lists: readonly (Node | undefined)[],
  references: References,
): Promise<Node[]> {
  const nodes: Node[] = []
  for (const list of lists) {
    if (list === undefined) continue
    for (const node of itemsOf(await references.follow(list)))
      nodes.push(await references.follow(node))
  }
  return nodes
}

async function parameterOf(node: Node, references: References): Promise<Parameter> {
  const [name, location] = [textOf(child(node, 'name')), keywordOf(child(node, 'in'), LOCATIONS)]
  if (location !== 'path') return { name, location, type: undefined, choices: [] }
  // Swagger 2 has the type in the parameter itself.
  const written = child(node, 'schema')
  const schema = written.value === undefined ? node : await schemaOf(written, references)
  const isUuid = /^(?:uuid\d?|guid)$/i.test(optionalText(schema, 'format') ?? '')
  const { value: minimum } = child(schema, 'minimum')
  const type = child(schema, 'type')
  const isInteger =
    typeof type.value === 'string'
      ? keywordOf(type, TYPES) === 'integer'
      : hasType(schema, 'integer')
  const isInt = isInteger && !(typeof minimum === 'number' && minimum < 0)
  const choices = [child(schema, 'enum').value].flat().filter((one) => typeof one === 'string')
  return { name, location, type: isInt ? 'int' : isUuid ? 'uuid' : undefined, choices }
}

/** A misspelt keyword would silently leave a name without its type. */
function keywordOf(node: Node, known: readonly string[]): string {
  const text = textOf(node).trim().toLowerCase()
  if (known.some((one) => one.toLowerCase() === text)) return text
  throw errorAt(node, `must be one of ${known.join(', ')}`)
}

/** Looks through the `allOf` that generators wrap around a reference. */
async function schemaOf(node: Node, references: References): Promise<Node> {
  const schema = await references.followIfLocal(node)
  const wrapped = child(child(schema, 'allOf'), '0')
  const isWrapper = wrapped.value !== undefined && child(schema, 'type').value === undefined
  return isWrapper ? references.followIfLocal(wrapped) : schema
}

function hasType(schema: Node, type: string): boolean {
  const types = [child(schema, 'type').value].flat().filter((one) => one !== 'null')
  return types.length === 1 && types[0] === type
}

async function takesList(
  operation: Node,
  parameters: readonly Node[],
  references: References,
): Promise<boolean> {
  const body = await references.followIfLocal(child(operation, 'requestBody'))
  const bodies = [
    ...entriesOf(child(body, 'content')).map(([, media]) => media),
    ...parameters.filter((one) => child(one, 'in').value === 'body'),
  ]
  for (const one of bodies) {
    if (hasType(await schemaOf(child(one, 'schema'), references), 'array')) return true
  }
  return false
}

function optionalText(node: Node, key: string): string | undefined {
  const { value } = child(node, key)
  return typeof value === 'string' ? value : undefined
}
