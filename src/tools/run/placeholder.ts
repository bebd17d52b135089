/**
 * Handles `{url}` in the command's arguments. A run replaces every occurrence, even in the command
 * of a nested run.
 */

/** Matches `{url}`, but not the shell's `${url}` or curl's `%{url}`. */
const PLACEHOLDER = /(?<![$%])\{url\}/g

export function replaceUrl(command: readonly string[], local: URL): string[] {
  return command.map((argument) => argument.replace(PLACEHOLDER, local.origin))
}

/** Whether `{url}` follows what looks like a nested run. That may be inside a shell script. */
export function hasNestedUrl(command: readonly string[]): boolean {
  const text = command.join(' ')
  const start = text.search(/\brun\s/)
  const nested = start === -1 ? '' : text.slice(start)
  return nested.includes('--url') && nested.includes('--scope') && nested.search(PLACEHOLDER) !== -1
}

/**
 * Whether an argument contains the local URL of an outer run. `env` is this process's environment.
 */
export function hasOuterUrl(command: readonly string[], env: NodeJS.ProcessEnv): boolean {
  const { FENCING_RUN_ID: outerRun, FENCING_URL: outerUrl = '' } = env
  if (outerRun === undefined || outerUrl === '') return false
  return command.some((argument) => argument.includes(outerUrl))
}
