import { Lexer, type CST, type ErrorCode, type Parser } from 'yaml'

/**
 * Like `parser.parse`, but it can end early, so that no input takes unbounded time or memory. It
 * ends at the first syntax error. After each token it calls `checkLimits` with the number of tokens
 * so far, which may throw.
 */
export function* parseSyntax(
  parser: Parser,
  text: string,
  checkLimits: (tokens: number) => void,
): Generator<CST.Token> {
  let tokens = 0
  for (const token of new Lexer().lex(text)) {
    for (const parsed of parser.next(token)) {
      yield parsed
      // Every further token would be an error too.
      if (parsed.type === 'error') return
    }
    checkLimits(++tokens)
  }
  yield* parser.end()
}

const MAX_MESSAGE_LENGTH = 200

/** The parser's message, without the text that it quotes. That text may be a password. */
export function syntaxMessage({ code, message }: { code: ErrorCode; message: string }): string {
  if (code === 'TAG_RESOLVE_FAILED') {
    return 'Unresolved tag (a value that begins with ! needs quotes)'
  }
  if (code === 'BAD_DQ_ESCAPE') return 'Invalid escape sequence'
  if (code === 'BAD_DIRECTIVE') return 'Unsupported directive'
  const reason = code === 'UNEXPECTED_TOKEN' ? message.replace(/\b: .*/s, '') : message
  return reason.slice(0, MAX_MESSAGE_LENGTH)
}
