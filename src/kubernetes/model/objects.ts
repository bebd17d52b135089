/** Reads YAML and JSON as kubectl does. Pure. */
import { Document, isScalar, parseAllDocuments, type Tags } from 'yaml'

/**
 * kubectl reads YAML 1.1, in which 0644 is octal and yes is true. But it reads dates, and times of
 * day such as 12:30:45, as text. In YAML 1.1 the latter is a number to base 60.
 *
 * Some charts have a key twice. kubectl takes the last one.
 */
const READING = {
  version: '1.1',
  uniqueKeys: false,
  customTags: (tags: Tags) =>
    tags.filter((tag) => {
      if (typeof tag === 'string') return true
      return (
        tag.tag !== 'tag:yaml.org,2002:timestamp' && !('format' in tag && tag.format === 'TIME')
      )
    }),
} as const

export type Documents =
  | { readonly documents: readonly Document.Parsed[] }
  /** Each error is one line. */
  | { readonly errors: readonly string[] }

export function parseDocuments(text: string): Documents {
  const parsed = parseAllDocuments(text, READING)
  // If there is no document, yaml does not return an array.
  if (!Array.isArray(parsed)) return { documents: [] }
  const errors = parsed.flatMap(({ errors }) =>
    errors.map(({ message }) => {
      // The lines after the first draw an excerpt.
      const [sentence = ''] = message.split('\n')
      return `not valid YAML: ${sentence.replace(/:$/, '')}; correct it there`
    }),
  )
  if (errors.length > 0) return { errors }
  const isEmpty = ({ contents }: Document.Parsed) => isScalar(contents) && contents.value === null
  return { documents: parsed.filter((document) => !isEmpty(document)) }
}

/** The objects of a text. kubectl's JSON of a large cluster takes a second; as YAML, it would take minutes. */
export function parseObjects(
  text: string,
): { readonly objects: readonly unknown[] } | { readonly errors: readonly string[] } {
  if (/^\s*\{/.test(text)) {
    try {
      return { objects: [JSON.parse(text)] }
    } catch {
      // It may be YAML in JSON's style, or several documents. If not, the YAML parser reports the error.
    }
  }
  const parsed = parseDocuments(text)
  if ('errors' in parsed) return parsed
  return { objects: parsed.documents.map((document): unknown => document.toJS()) }
}

/** Prints YAML that means the same in versions 1.1 and 1.2: it quotes "yes", "0644" and "12:30". */
export function printObject(object: unknown): string {
  return new Document(object, { version: '1.2', compat: 'yaml-1.1' }).toString({ lineWidth: 0 })
}
