import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RequestHeaders } from '../../../../src/http/headers.ts'
import { contradictsScheme } from '../../../../src/core/proxy/upstream/scheme.ts'

test('a scheme may be added only if every server would find that the headers agree', () => {
  for (const [name, value, agreeing] of [
    ['Forwarded', 'for=192.0.2.1', ['http', 'https']],
    ['Forwarded', 'for=192.0.2.1; Proto="HTTPS"', ['https']],
    ['Forwarded', 'proto=https, proto=http', []],
    ['X-Forwarded-SSL', 'off', ['http']],
    ['Front-End-Https', 'on', ['https']],
    ['X-Forwarded-Scheme', 'https', ['https']],
    ['CF-Visitor', '{"scheme":"https"}', ['https']],
    // gunicorn takes every value but "ssl" for http.
    ['X-Forwarded-Protocol', 'https', []],
  ] as const) {
    const headers = new RequestHeaders([name, value])
    const schemes = (['http', 'https'] as const).filter(
      (scheme) => !contradictsScheme(headers, scheme),
    )
    assert.deepEqual(schemes, agreeing, `${name}: ${value}`)
  }
})
