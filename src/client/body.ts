/** The longest response that is read. Real responses are about a hundred times shorter. */
export const MAX_BYTES = 64 * 1024

/**
 * Reads the body of a response as text. Rejects with the reason of `ending` if that is aborted
 * before the body ends, and with a `RangeError` if the body is too long.
 *
 * The signal passed to `fetch` is not enough. In Node (undici 6 and 7) a request holds the
 * controller behind its signal only weakly. That controller may be garbage-collected once the head
 * has arrived. If the server then stalls, reading the body would never end.
 */
export async function readText(response: Response, ending: AbortSignal): Promise<string> {
  // Node's types do not say what the chunks are.
  const body: ReadableStream<Uint8Array> | null = response.body
  if (body === null) return ''
  const reader = body.getReader()
  // This also ends a pending `read`.
  const cancel = () => void reader.cancel().catch(() => undefined)
  ending.addEventListener('abort', cancel)
  try {
    const decoder = new TextDecoder()
    let text = ''
    let length = 0
    for (;;) {
      ending.throwIfAborted()
      const { done, value } = await reader.read()
      ending.throwIfAborted()
      if (done) return text + decoder.decode()
      length += value.byteLength
      if (length > MAX_BYTES) throw new RangeError(`a response of more than ${MAX_BYTES} bytes`)
      text += decoder.decode(value, { stream: true })
    }
  } finally {
    ending.removeEventListener('abort', cancel)
    cancel()
  }
}

/** How long to wait for the body of an error. */
const ERROR_WITHIN_MS = 1_000

/**
 * Reads the body of an error response. Resolves to undefined if the body is missing, incomplete or
 * late, and to an empty string if it is too long to come from the proxy.
 */
export async function readError(response: Response): Promise<string | undefined> {
  if (response.body === null) return undefined
  const late = new AbortController()
  const timer = setTimeout(() => late.abort(), ERROR_WITHIN_MS)
  try {
    return await readText(response, late.signal)
  } catch (error) {
    return error instanceof RangeError ? '' : undefined
  } finally {
    clearTimeout(timer)
  }
}

/** Undefined if `text` is not JSON. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text) as unknown
  } catch {
    return undefined
  }
}
