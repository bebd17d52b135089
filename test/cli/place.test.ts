import assert from 'node:assert/strict'
import { resolve } from 'node:path'
import { test } from 'node:test'
import { commandLine, showLine } from '../../src/base/command.ts'
import { placeOf } from '../../src/cli/place.ts'

const PLACE = placeOf({ config: '/etc/$&.yaml', data: '/data' })
const CONFIG = "--config '/etc/$&.yaml'"

test('each command gets the flags that it needs, and takes', () => {
  for (const [name, rest, flags] of [
    ['status', '--verbose', `${CONFIG} --data /data`],
    ['restore', 'FILE', `${CONFIG} --data /data`],
    ['store resume', '--generation N', `${CONFIG} --data /data`],
    ['store migrate', '--from FILE', CONFIG],
    ['store schema', '--role ROLE', CONFIG],
  ] as const) {
    assert.equal(commandLine({ name, rest }, PLACE), `fencing-proxy ${name} ${flags} ${rest}`)
  }
})

test('a command that opens the store gets no flag that only finds the proxy', () => {
  const place = { proxy: ['--data', '/data'], store: ['--config', '/a.yaml'] }
  for (const name of ['reset', 'restore', 'store init', 'store resume'])
    assert.equal(commandLine({ name }, place), `fencing-proxy ${name} --config /a.yaml`)
  assert.equal(commandLine({ name: 'backup' }, place), 'fencing-proxy backup --data /data')
})

test('a relative path becomes absolute, so that the command works in any directory', () => {
  assert.deepEqual(placeOf({ data: 'data' }).proxy, ['--data', resolve('data')])
})

test('text stays as it is, even if it looks like a command', () => {
  const line = ['the scope "fencing-proxy status" is listed by ', { name: 'scopes' }]
  assert.equal(
    showLine(line, placeOf({ data: '/data' })),
    'the scope "fencing-proxy status" is listed by fencing-proxy scopes --data /data',
  )
})
