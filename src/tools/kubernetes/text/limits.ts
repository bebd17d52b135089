/** The limits of manifests. They bound memory, and are above what an API server stores. */

/** The limit for all input of one command. */
export const MAX_INPUT_BYTES = 300_000_000
/**
 * The limit for one document, or one item of a List. An API server accepts 3 MB without
 * indentation.
 */
export const MAX_OBJECT_BYTES = 8_000_000
/** The limit for one document or item in YAML, whose parser needs more memory. */
export const MAX_YAML_BYTES = 4_000_000
/**
 * A List with aliases is parsed whole up to this size, because an alias may refer to another item.
 */
export const MAX_ALIASED_LIST_BYTES = 1_000_000
/** The limit for the YAML tokens of one object, and for its values after aliases are expanded. */
export const MAX_TOKENS = 750_000
export const MAX_DEPTH = 200

export const TOO_DEEP = `the nesting is deeper than the limit of ${MAX_DEPTH} levels`

/** Text that is invalid or past a limit. `line` counts from 0, at the start of the parsed text. */
export class UnreadableError extends Error {
  override readonly name = 'UnreadableError'
  readonly line: number
  readonly column: number

  constructor(message: string, text = '', offset = 0) {
    super(message)
    const lines = text.slice(0, offset).split('\n')
    this.line = lines.length - 1
    this.column = (lines.at(-1) ?? '').length + 1
  }
}
