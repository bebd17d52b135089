import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Ajv } from 'ajv'
import { parse } from 'yaml'
import { valueAt } from '../../src/config/explain.ts'
import {
  CONFIG_REFERENCE,
  fillSettingTables,
  FULL_SAMPLE,
  fullSample,
  SAMPLE_SETTINGS,
} from '../scripts/config-reference.ts'
import { CONFIG_SCHEMA, configSchema } from '../scripts/config-schema.ts'
import { filesIn, read } from '../support/docs/pages.ts'

const published = JSON.parse(read(CONFIG_SCHEMA)) as object
const validate = new Ajv({ allowUnionTypes: true }).compile(published)
const isValid = (text: string) => validate(parse(text, { merge: true }))

test('the JSON Schema is current; `npm run generate` rewrites it', () => {
  assert.deepEqual(published, JSON.parse(JSON.stringify(configSchema())))
})

test('the reference and the full sample are current; `npm run generate` rewrites them', () => {
  assert.equal(read(CONFIG_REFERENCE), fillSettingTables(read(CONFIG_REFERENCE)))
  assert.equal(read(FULL_SAMPLE), fullSample())
})

test('with its keys uncommented, the full sample has every setting, and fits the schema', () => {
  const text = read(FULL_SAMPLE).replace(/^( *)# (?= *(- )?[a-z]\w*:( |$))/gm, '$1')
  assert.ok(isValid(text), JSON.stringify(validate.errors))
  const settings: unknown = parse(text)
  for (const [key] of SAMPLE_SETTINGS)
    assert.notEqual(valueAt(settings, key.replace('[]', '.0').split('.')), undefined, key)
})

test('the schema accepts every sample, and the short forms', () => {
  for (const file of filesIn('config', '.yaml')) {
    assert.ok(isValid(read(file)), `${file}: ${JSON.stringify(validate.errors)}`)
  }
  assert.ok(isValid('{ listen: 8080, leases: true, upstream: "http://h", routes: [/a], x-a: 1 }'))
})

test('the schema rejects unknown keys and wrong values', () => {
  const wrong = [
    'fense: {}',
    'routes: [{ path: /a, mode: watch }]',
    'routes: [{ scope: /a }]',
    'store: { type: etcd, path: a }',
    'clientTimeout: 15',
  ]
  for (const text of wrong) assert.ok(!isValid(text), text)
})
