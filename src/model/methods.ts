/**
 * Methods that the IANA registry lists as safe, but that the proxy fences unless a route lets them
 * pass. Some APIs write with them.
 */
const READ_ONLY: ReadonlySet<string> = new Set(['PROPFIND', 'QUERY', 'REPORT', 'SEARCH'])

/** Whether a request with this method is meant to change nothing. */
export function isReadOnly(method: string): boolean {
  return READ_ONLY.has(method)
}

/**
 * Matches names that suggest a read: `search`, `_count`, `getUser`, `query_range`, `things:list`.
 */
const READING_NAME =
  /(?:^|[/:])_?([sS]earch|[qQ]uery|[fF]ind|[lL]ist|[gG]et|[lL]ookup|[cC]ount|[dD]escribe|msearch|mget)(?![a-z])/

/** Matches names that also suggest a write: `get-or-create`, `findAndModify`. */
const ALSO_WRITES = /[-_](?:and|or)[-_]|(?:And|Or)[A-Z]|[cC]reate|[uU]pdate|[dD]elete/

/**
 * Returns the word that suggests that a request only reads: its method or, for a POST, the verb in
 * the last path segment. Only the API's user can know whether it really does. There are few such
 * words, so storing them needs no limit.
 */
export function readingWord(method: string, target: string): string | undefined {
  if (method !== 'POST') return isReadOnly(method) ? method : undefined
  // This runs for every write, and most targets have no such word anywhere.
  if (!READING_NAME.test(target)) return undefined
  const query = target.indexOf('?')
  let end = query === -1 ? target.length : query
  if (target[end - 1] === '/') end--
  const name = target.slice(target.lastIndexOf('/', end - 1) + 1, end)
  const word = READING_NAME.exec(name)?.[1]
  return word === undefined || ALSO_WRITES.test(name) ? undefined : word.toLowerCase()
}
