export function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}

/** In V8, a slice keeps its whole parent string alive, such as a header or a query. A copy does not. */
export function ownCopy(text: string): string {
  return Buffer.from(text).toString()
}
