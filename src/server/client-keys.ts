/**
 * Reads and watches the key files of `clients` and `operators`. The files are polled, because
 * Kubernetes replaces a mounted Secret by swapping a symbolic link in its path. Other modules get
 * only digests of the keys.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import type { Conditions } from '../model/conditions.ts'
import { codeOf } from '../base/errors.ts'
import { readAsciiFile } from '../base/regular-file.ts'
import { describePath, readFailure } from '../base/secrets.ts'
import { ACCESS_LISTS } from '../config/access.ts'
import type { Config } from '../config/config.ts'
import { hashKey, type ClientKeys } from '../http/permissions.ts'
import { StartError } from './errors.ts'

export const MAX_KEY_LENGTH = 4096

const POLL_MS = 1_000

interface KeyFile {
  /** Undefined if the content is unknown or invalid. */
  readonly digests?: readonly string[]
  /** The text that follows the file's path in a message. It never quotes the file's content. */
  readonly error?: string
}

function* keyFilesOf(config: Config) {
  for (const list of ACCESS_LISTS) {
    for (const [i, { keyFile }] of config[list]?.entries() ?? [])
      if (keyFile !== undefined) yield { setting: `${list}[${i}].keyFile`, keyFile }
  }
}

/** Rejects with a `StartError`. An empty file is valid: all keys of its client are revoked. */
export async function readClientKeys(config: Config): Promise<ClientKeys> {
  const keys = new Map<string, readonly string[]>()
  for (const { setting, keyFile } of keyFilesOf(config)) {
    const { digests = [], error } = await readKeyFile(keyFile)
    if (error !== undefined) throw new StartError(`${setting}: ${describePath(keyFile, error)}`)
    keys.set(keyFile, digests)
  }
  return keys
}

/**
 * Lists problems with the key files, for the `check` command. They are only warnings, because the
 * files may be on another machine.
 */
export async function keyFileWarnings(config: Config): Promise<string[]> {
  const warnings: string[] = []
  for (const { setting, keyFile } of keyFilesOf(config)) {
    const { digests, error } = await readKeyFile(keyFile)
    if (error !== undefined)
      warnings.push(
        `${setting}: ${describePath(keyFile, error)}. The proxy cannot start until this is fixed.`,
      )
    else if (digests?.length === 0)
      warnings.push(`${setting}: ${keyFile} has no key, so the client is refused.`)
  }
  return warnings
}

async function readKeyFile(path: string): Promise<KeyFile> {
  try {
    return parseKeys(await readAsciiFile(path))
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return { digests: [], error: 'does not exist' }
    return { error: readFailure(error) }
  }
}

function parseKeys(text: string): KeyFile {
  const digests: string[] = []
  for (const [i, line] of text.split(/\r\n?|\n/).entries()) {
    const key = line.trim()
    if (key === '' || key.startsWith('#')) continue
    if (key.length > MAX_KEY_LENGTH || !/^[\x21-\x7e]+$/.test(key)) {
      return {
        error: `has no valid key in line ${i + 1}: write one key a line, of up to ${MAX_KEY_LENGTH} ASCII characters without spaces`,
      }
    }
    digests.push(hashKey(key))
  }
  return { digests }
}

/** Calls `changed` when the keys differ from `current`. Returns a function that stops watching. */
export function watchClientKeys(
  current: ClientKeys,
  conditions: Conditions,
  changed: (keys: ClientKeys) => void,
): () => void {
  const keys = new Map(current)
  const states = [...current].map(([file, digests]) => {
    const found: KeyFile = { digests }
    return { file, lastRead: found, applied: found }
  })
  const clear = (file?: string) => {
    conditions.clear('keysUnreadable', file)
    conditions.clear('keysRevoked', file)
  }
  const warnOf = (file: string, { digests, error }: KeyFile) => {
    clear(file)
    if (digests !== undefined && digests.length > 0) return
    const effect =
      digests === undefined ? 'its previous keys stay valid' : 'its client or operator is refused'
    const problem = `${error ?? 'has no key'}; ${effect}`
    conditions.raise(
      error === undefined ? 'keysRevoked' : 'keysUnreadable',
      { event: 'keys_unusable', file },
      `the key file ${problem}`,
      { subject: file, cause: `the key file ${file} ${problem}` },
    )
  }
  const end = new AbortController()
  const poll = async (state: (typeof states)[number]) => {
    const { file, lastRead, applied } = state
    const found = (state.lastRead = await readKeyFile(file))
    // Apply a change only when two reads in a row agree, because a file may be empty or truncated
    // while it is being written.
    const isNew = isDeepStrictEqual(found, lastRead) && !isDeepStrictEqual(found, applied)
    if (!isNew || end.signal.aborted) return
    state.applied = found
    warnOf(file, found)
    if (found.digests === undefined) return
    changed(new Map(keys.set(file, found.digests)))
    const count = found.digests.length
    conditions.log.info({ event: 'keys_read', file, count }, 'a key file changed')
  }
  const watch = async () => {
    while (!end.signal.aborted) {
      await sleep(POLL_MS, undefined, { ref: false })
      // Sequential, because on a hung disk each read blocks a thread of libuv's small pool.
      for (const state of states) await poll(state)
    }
  }
  for (const { file, applied } of states) warnOf(file, applied)
  if (states.length > 0) void watch()
  return () => {
    end.abort()
    clear()
  }
}
