import assert from 'node:assert/strict'
import { test } from 'node:test'
import { readDescription } from '../../../src/tools/openapi/description.ts'
import { MAX_TOKENS } from '../../../src/tools/openapi/limits.ts'
import { saved } from './described.ts'

const zeros = (count: number) => `[${'0,'.repeat(count)}0]`
const paths = Array.from({ length: 101 }, (_, i) => `  /${i}: { get: { parameters: *p } }\n`)

for (const [what, text, message] of [
  ['JSON with too many tokens', `{"x": ${zeros(MAX_TOKENS.json)}}`, /6000000 in JSON/],
  ['YAML with too many tokens', `x: ${zeros(MAX_TOKENS.yaml)}`, /2500000 tokens in YAML/],
  ['large JSON that is cut off', `{"x": ${zeros(MAX_TOKENS.yaml)}`, /api: not valid JSON: /],
  [
    'large JSON with an error',
    `{"openapi": 4, "x": ${zeros(MAX_TOKENS.yaml)}}`,
    /api: openapi: version 4/,
  ],
  [
    'YAML whose aliases multiply parameters',
    `openapi: 3.0.0\nx-p: &p [${'{name: a, in: query},'.repeat(5000)}]\npaths:\n${paths.join('')}`,
    /api:104:.*500000 parameters/,
  ],
] as const) {
  test(`${what} is refused with its cause`, async (t) => {
    await assert.rejects(readDescription(await saved(t, { api: text })), message)
  })
}
