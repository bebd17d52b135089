/** If an app uses its Pod's whole grace period, the kubelet leaves the sidecar 2 seconds. The times are simulated. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import type { Stop } from './stops.ts'

const main = fileURLToPath(new URL('stops.js', import.meta.url))
const output = execFileSync(process.execPath, [main], { encoding: 'utf8' })

for (const [name, stop] of Object.entries(JSON.parse(output) as Record<string, Stop>)) {
  test(`after its API has exited, a proxy stops cleanly within 1.6 seconds: ${name}`, () => {
    assert.deepEqual([stop.clean, stop.status], [true, 503])
    assert.ok(stop.ms < 1_600, `${stop.ms} ms`)
  })
}
