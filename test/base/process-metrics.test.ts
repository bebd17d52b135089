import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Registry } from 'prom-client'
import { collectProcessMetrics } from '../../src/base/process-metrics.ts'

test("the process's metrics have the event loop's lag, but no statistics without samples", async () => {
  const registry = new Registry()
  collectProcessMetrics(registry)
  const names = (await registry.getMetricsAsJSON()).map(({ name }) => name)
  assert.ok(names.includes('process_cpu_seconds_total'))
  assert.deepEqual(
    names.filter((name) => name.includes('eventloop')),
    ['nodejs_eventloop_lag_seconds'],
  )
})
