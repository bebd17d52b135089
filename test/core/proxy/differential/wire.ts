/** HTTP/1 messages as latin1 text. The parser shares no code with the proxy, and changes no name or value. */
import assert from 'node:assert/strict'

export type Header = [name: string, value: string]

export interface Message {
  line: string
  headers: Header[]
  body: string
  trailers: Header[]
}

export const valuesOf = ({ headers }: Pick<Message, 'headers'>, name: string) =>
  headers.filter(([own]) => own.toLowerCase() === name).map(([, value]) => value)

export const statusOf = ({ line }: Pick<Message, 'line'>) => Number(line.slice(9, 12))

export const hasBody = (method: string, status: number) =>
  method !== 'HEAD' && status >= 200 && status !== 204 && status !== 304

export interface Parsed {
  readonly message: Message
  /** What follows the message. Undefined while it is incomplete. */
  readonly rest: string | undefined
}

/** Undefined until the head is complete. `response` is undefined for a request. */
export function parse(
  text: string,
  response?: { toMethod: string; hasEnded: boolean },
): Parsed | undefined {
  const head = section(text)
  if (head === undefined) return undefined
  const { line, headers, rest } = head
  const message: Message = { line, headers, body: '', trailers: [] }
  if (response !== undefined && !hasBody(response.toMethod, statusOf(message)))
    return { message, rest }
  const [length] = valuesOf(message, 'content-length')
  if (valuesOf(message, 'transfer-encoding').length > 0) {
    assert.equal(length, undefined)
    return { message, rest: readChunks(message, rest) }
  }
  const bytes = Number(length ?? (response === undefined ? 0 : Infinity))
  message.body = rest.slice(0, bytes)
  const isComplete = bytes === Infinity ? response?.hasEnded === true : rest.length >= bytes
  return { message, rest: isComplete ? rest.slice(bytes) : undefined }
}

/** As in some servers, a chunk counts only once its line end has arrived. */
function readChunks(message: Message, text: string): string | undefined {
  while (text.includes('\r\n')) {
    const size = parseInt(text, 16)
    if (size === 0) {
      const last = section(text)
      message.trailers = last?.headers ?? []
      return last?.rest
    }
    const end = text.indexOf('\r\n') + 2 + size
    if (text.length < end + 2) break
    assert.equal(text.slice(end, end + 2), '\r\n')
    message.body += text.slice(end - size, end)
    text = text.slice(end + 2)
  }
  return undefined
}

/** A first line, and the headers up to an empty line. */
function section(text: string) {
  const end = /\r?\n\r?\n/.exec(text)
  if (end === null) return undefined
  const [line = '', ...lines] = text.slice(0, end.index).split(/\r?\n/)
  const headers = lines.map((header): Header => {
    const colon = header.indexOf(':')
    return [header.slice(0, colon), header.slice(colon + 1).replace(/^[ \t]+|[ \t]+$/g, '')]
  })
  return { line, headers, rest: text.slice(end.index + end[0].length) }
}
