import path from 'node:path'

export const PROGRAM = process.argv[1] ?? ''

/** Enough to tell a poll of a file from a reload that reads the same file. */
const CALLERS = 4

/** The names of the program's functions on the stack, including those that await the call. */
export function callers(): string {
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = 20
  const { stack = '' } = new Error()
  Error.stackTraceLimit = stackTraceLimit
  return stack
    .split('\n')
    .filter((line) => line.includes(`${path.dirname(PROGRAM)}/`))
    .flatMap((line) => /at (?:async )?(?:new )?(?:\S+\.)?([#\w]+) \(/.exec(line)?.[1] ?? [])
    .slice(0, CALLERS)
    .join(' < ')
}
