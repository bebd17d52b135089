/** The messages of an error and its causes. */
export function explain(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  const message = error.message.trim()
  return error.cause === undefined ? message : `${message}: ${explain(error.cause)}`
}
