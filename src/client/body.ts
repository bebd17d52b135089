/** The longest response that is read. Real responses are about a hundred times shorter. */
export const MAX_BYTES = 64 * 1024

/**
 * Reads the body of a response as text. Rejects with the reason of `ending` if that is aborted before
 * the body ends, and with a `RangeError` if the body is too long.
 *
 * The signal passed to `fetch` is not enough. In Node (undici 6 and 7) a request holds the controller
 * behind its signal only weakly. It may be collected once the head has arrived, and the body of a
 * silent server would then be awaited forever.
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
