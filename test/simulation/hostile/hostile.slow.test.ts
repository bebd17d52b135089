import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { test } from 'node:test'
import { run } from './run.ts'

test(
  'whatever clients and upstreams send, the program survives, leaks nothing, and serves others',
  { skip: !existsSync('/proc/self/fd') && 'it counts connections in /proc' },
  async (t) => {
    const seed = Number(process.env['TEST_SEED'] ?? 1)
    const stretches: string[] = []
    await run(t, { seconds: 20, seed, program: undefined, clients: [], tls: false }, (told) =>
      stretches.push(told),
    )
    assert.ok(stretches.length > 0)
    t.diagnostic(`seed ${seed}: ${stretches.at(-1)}`)
  },
)
