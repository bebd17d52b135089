import code from 'undici/lib/llhttp/llhttp-wasm.js'
import { namesOf } from '../../../http/headers.ts'

/**
 * Reads answers with llhttp, Node's own parser. Node itself lends it only to its HTTP client, which
 * costs more than the rest of an exchange. So this drives the WebAssembly build that undici brings
 * along. Where a message ends is decided there, and nowhere else.
 */

/** The head of an answer. */
export interface ResponseHead {
  readonly status: number
  readonly phrase: string
  /** Names and values in turn, as they came. */
  readonly headers: readonly string[]
  /** The names alone, in lower case. */
  readonly names: readonly string[]
}

/** What one read has brought. */
export interface Received {
  /** The heads of interim answers (1xx), and then that of the final one. */
  readonly heads: ResponseHead[]
  /** Parts of the final answer's body. They are views of the input, which may change after this turn. */
  readonly body: Buffer[]
  /** The final answer has ended. */
  isWhole: boolean
  /** After that, the connection can carry another exchange. */
  keepsAlive: boolean
}

/** Larger than for requests, because backends send many cookies, policies and links. */
const MAX_HEAD_BYTES = 128 * 1024

/** Reads the answers that come over one connection. */
export class ResponseParser {
  /** Whether the next answer is to a HEAD request, and so has no body. */
  isForHead = false
  /** Whether to keep the connection after a response that announces a body but must not have one. */
  trustsBodiless = false
  readonly #address = llhttp.llhttp_alloc(RESPONSE)
  #input: Buffer = NOTHING
  /** The input as text. Decoding it once is cheaper than decoding each field. */
  #text: string | undefined
  #received: Received = nothing()
  #flaw: string | undefined

  #phrase = ''
  #headers: string[] = []
  #headBytes = 0
  #isInBody = false
  #keepsAlive = false

  constructor() {
    parsers.set(this.#address, this)
  }

  /**
   * Reads what has arrived, at most `MAX_READ_BYTES`.
   *
   * @throws Error if that is not HTTP. The connection is then of no use any more.
   */
  read(input: Buffer): Received {
    // When llhttp's memory grows, it moves, and leaves an empty view behind.
    if (memory.length === 0) memory = inputMemory()
    memory.set(input)
    this.#input = input
    const result = this.#result(llhttp.llhttp_execute(this.#address, INPUT, input.length))
    // An idle connection must not keep them in memory.
    this.#input = NOTHING
    this.#text = undefined
    return result
  }

  /**
   * The connection has ended. That also ends an answer without a length.
   *
   * @throws Error if any other answer has begun.
   */
  end(): Received {
    return this.#result(llhttp.llhttp_finish(this.#address))
  }

  /** Has to be called once, because the garbage collector does not know of llhttp's memory. */
  free(): void {
    parsers.delete(this.#address)
    llhttp.llhttp_free(this.#address)
  }

  #result(code: number): Received {
    const received = this.#received
    this.#received = nothing()
    if (received.isWhole) {
      // Bytes behind the answer belong to nothing that was asked for.
      const end = llhttp.llhttp_get_error_pos(this.#address) - INPUT
      received.keepsAlive = this.#keepsAlive && end === this.#input.length
      llhttp.llhttp_resume(this.#address)
    } else if (code !== OK) {
      throw new Error(`the answer is not valid: ${this.#flaw ?? reasonOf(this.#address)}`)
    }
    return received
  }

  // Called by llhttp. A text may come in several parts.

  onPhrase(start: number, length: number): number {
    this.#phrase += this.#textAt(start, length)
    return this.#countHead(length)
  }

  onName(start: number, length: number): number {
    return this.#onHeader(start, length, this.#headers.length % 2 === 1)
  }

  onValue(start: number, length: number): number {
    return this.#onHeader(start, length, this.#headers.length % 2 === 0)
  }

  onHead(status: number, keepsAlive: boolean): number {
    if (status < 100) return this.#refuse(`it has the status ${status}`)
    // The proxy asks for upgrades in another way.
    if (status === 101) return this.#refuse('it changes the protocol, and nobody asked for that')
    const headers = this.#headers
    const head = { status, phrase: this.#phrase, headers, names: namesOf(headers) }
    this.#received.heads.push(head)
    this.#phrase = ''
    this.#headers = []
    this.#headBytes = 0
    this.#isInBody = status >= 200
    // Whatever their fields say (RFC 9112, 6.3).
    const isBare = this.isForHead || status === 204 || status === 304
    // Some servers send the body all the same. If it came late, it would look like the next answer.
    this.#keepsAlive = keepsAlive && !(isBare && announcesBody(head))
    return isBare ? NO_BODY : OK
  }

  onBody(start: number, length: number): number {
    const at = start - INPUT
    this.#received.body.push(this.#input.subarray(at, at + length))
    return OK
  }

  onEnd(): number {
    if (!this.#isInBody) return OK
    this.#isInBody = false
    // Only now does llhttp know that a response to a HEAD does not end with its connection.
    if (this.trustsBodiless) this.#keepsAlive = llhttp.llhttp_should_keep_alive(this.#address) === 1
    this.#received.isWhole = true
    return PAUSED
  }

  #onHeader(start: number, length: number, goesOn: boolean): number {
    // Trailers are not passed on.
    if (this.#isInBody) return OK
    const text = this.#textAt(start, length)
    const before = goesOn ? this.#headers.pop() : undefined
    this.#headers.push(before === undefined ? text : before + text)
    return this.#countHead(length)
  }

  #textAt(start: number, length: number): string {
    this.#text ??= this.#input.toString('latin1')
    const at = start - INPUT
    return this.#text.slice(at, at + length)
  }

  #countHead(bytes: number): number {
    this.#headBytes += bytes
    return this.#headBytes > MAX_HEAD_BYTES ? this.#refuse('its head is too long') : OK
  }

  #refuse(flaw: string): number {
    this.#flaw = flaw
    return FAILED
  }
}

function announcesBody({ headers, names }: ResponseHead): boolean {
  const at = names.indexOf('content-length')
  return (at !== -1 && Number(headers[2 * at + 1]) !== 0) || names.includes('transfer-encoding')
}

const NOTHING = Buffer.alloc(0)

function nothing(): Received {
  return { heads: [], body: [], isWhole: false, keepsAlive: false }
}

// llhttp's constants, and what it expects of callbacks.
const RESPONSE = 2
const OK = 0
const NO_BODY = 1
const PAUSED = 21
const FAILED = -1

/** What llhttp exports. Addresses are numbers in its memory. */
interface Llhttp {
  readonly memory: { readonly buffer: ArrayBuffer }
  malloc(bytes: number): number
  llhttp_alloc(type: number): number
  llhttp_free(parser: number): void
  llhttp_execute(parser: number, input: number, length: number): number
  llhttp_finish(parser: number): number
  llhttp_should_keep_alive(parser: number): number
  llhttp_resume(parser: number): void
  llhttp_get_error_pos(parser: number): number
  llhttp_get_error_reason(parser: number): number
}

type OnText = (parser: number, start: number, length: number) => number
type OnEvent = (parser: number) => number
interface Callbacks {
  readonly wasm_on_message_begin: OnEvent
  readonly wasm_on_url: OnText
  readonly wasm_on_status: OnText
  readonly wasm_on_header_field: OnText
  readonly wasm_on_header_value: OnText
  readonly wasm_on_headers_complete: (
    parser: number,
    status: number,
    upgrade: number,
    keepsAlive: number,
  ) => number
  readonly wasm_on_body: OnText
  readonly wasm_on_message_complete: OnEvent
}

/** Node's types lack this. */
declare const WebAssembly: {
  readonly Module: new (code: Uint8Array) => object
  readonly Instance: new (
    module: object,
    imports: { readonly env: Callbacks },
  ) => { readonly exports: Llhttp }
}

/** The parsers by their addresses, which is how llhttp names them. */
const parsers = new Map<number, ResponseParser>()

function parserAt(address: number): ResponseParser {
  const parser = parsers.get(address)
  if (parser === undefined) throw new Error('llhttp runs only for a parser')
  return parser
}

const { exports: llhttp } = new WebAssembly.Instance(new WebAssembly.Module(code), {
  env: {
    wasm_on_message_begin: () => OK,
    wasm_on_url: () => OK,
    wasm_on_status: (address, start, length) => parserAt(address).onPhrase(start, length),
    wasm_on_header_field: (address, start, length) => parserAt(address).onName(start, length),
    wasm_on_header_value: (address, start, length) => parserAt(address).onValue(start, length),
    wasm_on_headers_complete: (address, status, _upgrade, keepsAlive) =>
      parserAt(address).onHead(status, keepsAlive === 1),
    wasm_on_body: (address, start, length) => parserAt(address).onBody(start, length),
    wasm_on_message_complete: (address) => parserAt(address).onEnd(),
  },
})

/** Node reads no more at once. */
const MAX_READ_BYTES = 64 * 1024
/** Where llhttp finds its input. All parsers share the place, because only one runs at a time. */
const INPUT = llhttp.malloc(MAX_READ_BYTES)
let memory = inputMemory()

function inputMemory(): Uint8Array {
  return new Uint8Array(llhttp.memory.buffer, INPUT, MAX_READ_BYTES)
}

function reasonOf(parser: number): string {
  const bytes = Buffer.from(llhttp.memory.buffer, llhttp.llhttp_get_error_reason(parser))
  return bytes.toString('latin1', 0, bytes.indexOf(0))
}
