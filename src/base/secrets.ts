/**
 * Keeps secrets out of messages. People paste a secret where its path belongs, and mistype URLs.
 * So an error about a setting that can hold a secret names the setting and the cause, and does not
 * quote the value.
 */
import { existsSync } from 'node:fs'
import { dirname, isAbsolute } from 'node:path'
import { getSystemErrorMap } from 'node:util'
import { asError, codeOf, isMissing } from './errors.ts'

/** Printed in place of a value. */
export const MASK = '***'

/** Says how the value was read, which helps both with a mistyped path and with a pasted secret. */
function describeHidden(path: string): string {
  const base = isAbsolute(path) ? '' : ` relative to ${nameWorkingDirectory()}`
  return `the value is taken as a path${base}, and is not shown because it may be a secret`
}

function nameWorkingDirectory(): string {
  try {
    return `the working directory ${process.cwd()}`
  } catch {
    // The directory has been deleted.
    return 'the working directory'
  }
}

/**
 * Whether the file or its folder exists, which is the only way to tell a path from a password. The
 * folders `.` and `/` do not count: a password without a slash would seem to be a file in `.`, and
 * one that begins with a slash a file in `/`.
 */
function isKnownPath(path: string): boolean {
  const folder = dirname(path)
  return existsSync(path) || (/[^./]/.test(folder) && existsSync(folder))
}

/**
 * Whether the file or its first folder exists, such as `/run` for `/run/secrets/key`. The printed
 * configuration uses this wider rule, because it is often loaded on another machine.
 */
export function isLikelyPath(path: string): boolean {
  const firstFolder = /^[./]*[^./][^/]*\//.exec(path)?.[0]
  return existsSync(firstFolder ?? path)
}

export function printablePath(path: string): string {
  return isKnownPath(path) ? path : MASK
}

/**
 * Describes a problem with a path, such as `/etc/tls.key does not exist`. Omits a path that may be
 * a secret. The caller prepends the setting's name.
 */
export function describePath(path: string, problem: string, kind = 'file'): string {
  return isKnownPath(path)
    ? `${path} ${problem}`
    : `the ${kind} ${problem} (${describeHidden(path)})`
}

/** Why a file could not be read. Unlike Node's message, this does not contain the path. */
export function readFailure(error: unknown): string {
  const { code, errno = 0, message }: NodeJS.ErrnoException = asError(error)
  return `cannot be read: ${getSystemErrorMap().get(errno)?.join(': ') ?? code ?? message}`
}

/** `readFailure`, with plain words for the usual causes. It follows the file's name. */
export function whyUnread(error: unknown): string {
  if (isMissing(error)) return 'does not exist'
  if (codeOf(error) === 'EACCES') return 'may not be read by this user'
  return codeOf(error) === 'EISDIR' ? 'is a directory' : readFailure(error)
}

/** `readFailure`, followed by the path if that may be shown. */
export function readFailureAt(path: string, error: unknown): string {
  return `${readFailure(error)} (${isKnownPath(path) ? path : describeHidden(path)})`
}

/**
 * Detects a URL or a connection string that contains a login, in a value that takes no secret and
 * would otherwise be quoted. It misses other secrets.
 */
export function containsLogin(text: string): boolean {
  const beforeHost = text.slice(0, text.lastIndexOf('@') + 1)
  return /\/\/|^[^/]*:/.test(beforeHost) || /password\s*=/i.test(text)
}
