import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { RequestHeaders } from '../../src/http/headers.ts'
import { checkHead } from '../../src/http/framing.ts'

/** Headers that frame a message or control the connection. */
const FRAMING = [
  'Content-Length',
  'Transfer-Encoding',
  'Connection',
  'Keep-Alive',
  'Proxy-Connection',
  'TE',
  'Trailer',
  'Upgrade',
  'Expect',
  'Host',
  'HTTP2-Settings',
]
/** The characters that a header name can have besides letters, digits and hyphens (RFC 9110, 5.6.2). */
const ODD = ['!', '#', '$', '%', '&', "'", '*', '+', '.', '^', '_', '`', '|', '~']

const check = (...headers: string[]) =>
  checkHead('1.1', '/', new RequestHeaders(['Host', 'api', ...headers]))

test('a header that a server may read as a framing header is refused in every spelling', () => {
  const spelling = fc
    .tuple(
      fc.constantFrom(...FRAMING),
      fc.array(fc.boolean(), { minLength: 17, maxLength: 17 }),
      fc.constantFrom(...ODD),
      fc.constantFrom('within', 'before', 'behind'),
    )
    .map(([name, upper, odd, where]) => {
      const cased = name
        .toLowerCase()
        .replace(/./g, (c, i: number) => (upper[i] ? c.toUpperCase() : c))
      if (where === 'before') return odd + cased
      return where === 'within' && cased.includes('-') ? cased.replace('-', odd) : cased + odd
    })
  fc.assert(
    fc.property(spelling, fc.constantFrom('chunked', '0', 'close', ''), (name, value) => {
      const found = check(name, value)
      assert.equal(found.kind, 'refused', name)
      assert.match(found.kind === 'refused' ? found.detail : '', /Leave it out/)
    }),
    { numRuns: 2_000 },
  )
})

test('other headers may have odd names', () => {
  for (const name of ['X_Request_Id', 'user_id', 'X.Y', 'Content_Language', 'hostname_', 'a_te']) {
    assert.equal(check(name, '1').kind, 'none', name)
  }
})

// Only the parser of Node 20.19.0 and 20.19.1 passes on what the following tests refuse.

test('a header name that is empty or has a space is refused, and is not quoted', () => {
  for (const name of ['', 'X-HTTP-Method-Override ', ' secret', 'a secret']) {
    for (const value of ['PUT', 'a\x01']) {
      assert.deepEqual(check(name, value), {
        kind: 'refused',
        problem: 'bad-request',
        detail: 'Invalid header name: it is empty or has a space (RFC 9110, 5.1).',
      })
    }
  }
})

test('a target with control or 8-bit characters is refused, but not one that encodes them', () => {
  const kindOf = (target: string) =>
    checkHead('1.1', target, new RequestHeaders(['Host', 'api'])).kind
  for (const target of ['/a?_met\thod=PUT', '/a?_method=PUT\xa0', '/a\tb', '/a?b\f']) {
    assert.equal(kindOf(target), 'refused', target)
    assert.equal(kindOf(encodeURI(target)), 'none', target)
  }
})
