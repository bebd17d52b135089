/** The URL fragment names the open scope, which makes scopes linkable. */

export function scopeInUrl(): string | undefined {
  const name = location.hash.slice(1)
  if (name === '') return undefined
  try {
    return decodeURIComponent(name)
  } catch {
    return name
  }
}

export function linkTo(scope: string): string {
  return `#${encodeURIComponent(scope.toWellFormed()).replaceAll('%2F', '/')}`
}

/** A link to the open scope does not change the URL, but must still bring that scope into view. */
export function reopenIf(scope: string): void {
  if (scope === scopeInUrl()) dispatchEvent(new Event('hashchange'))
}
