/**
 * Follows `$ref`s within a file and to other local files, never to a URL. Only references that
 * routing needs are followed: most of a large description consists of schemas and examples.
 */
import { statSync } from 'node:fs'
import { dirname, isAbsolute, join } from 'node:path'
import { unescape } from 'node:querystring'
import { $RefParser, type $Refs } from '@apidevtools/json-schema-ref-parser'
import { isMapping } from '../../config/shape.ts'
import { child, errorAt, readSource, textOf, type Node, type Source } from './source.ts'

/** Keeps the library from opening files or URLs itself. */
const OFFLINE = { resolve: { external: false, file: false, http: false } } as const

const URL_START = /^(?:[a-z][a-z0-9+.-]*:|\/\/)/i

export class References {
  /** The URLs that `followIfLocal` has skipped. */
  readonly skipped = new Set<string>()
  readonly #sources = new Map<string, Source>()
  readonly #resolvers = new Map<Source, $Refs<object>>()

  /** The node that `node` refers to, or `node` itself if it is no reference. */
  async follow(node: Node): Promise<Node> {
    const end = await this.followIfLocal(node)
    const reference = child(end, '$ref')
    if (reference.value === undefined) return end
    throw errorAt(
      reference,
      `${textOf(reference)} is a URL, and nothing is read from the network. Save that file, and refer to its path.`,
    )
  }

  /** Like `follow`, but stops at a reference to a URL. */
  async followIfLocal(start: Node): Promise<Node> {
    const seen = new Set<string>()
    for (let node = start; ;) {
      const reference = child(node, '$ref')
      if (reference.value === undefined) return node
      const text = textOf(reference)
      if (URL_START.test(text)) {
        this.skipped.add(text)
        return node
      }
      const step = `${node.source.name} ${text}`
      if (seen.has(step)) throw errorAt(reference, `${text} refers to itself`)
      seen.add(step)
      node = await this.#target(reference, text)
    }
  }

  async #target(reference: Node, text: string): Promise<Node> {
    const [file = '', pointer = ''] = text.split(/#(.*)/s)
    const source = file === '' ? reference.source : this.#open(reference, unescape(file))
    if (pointer === '') return { source, keys: [], value: source.value }
    if (!isMapping(source.value)) throw errorAt(reference, `${text} leads to nothing`)
    const resolver =
      this.#resolvers.get(source) ??
      (await new $RefParser<object>().resolve('description', source.value, OFFLINE))
    this.#resolvers.set(source, resolver)
    const keys = unescape(pointer)
      .split('/')
      .slice(1)
      .map((key) => key.replaceAll('~1', '/').replaceAll('~0', '~'))
    try {
      return { source, keys, value: resolver.get(`#${pointer}`, OFFLINE) }
    } catch {
      throw errorAt(reference, `${text} leads to nothing`)
    }
  }

  #open(reference: Node, file: string): Source {
    const name = isAbsolute(file) ? file : join(dirname(reference.source.name), file)
    const known = this.#sources.get(name)
    if (known !== undefined) return known
    // A pipe or a device could block the command.
    if (!isRegularFile(name))
      throw errorAt(reference, `${name} does not exist, or is not a regular file`)
    const source = readSource(name)
    this.#sources.set(name, source)
    return source
  }
}

function isRegularFile(name: string): boolean {
  try {
    return statSync(name).isFile()
  } catch {
    return false
  }
}
