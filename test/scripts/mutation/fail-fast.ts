/** Ends a test file at its first failure. Node's reporter would report it only after all synchronous tests. */
import { writeSync } from 'node:fs'
import { afterEach } from 'node:test'

afterEach((t) => {
  if (!('passed' in t) || t.passed !== false) return
  writeSync(process.stdout.fd, `\nnot ok - ${t.name}\n`)
  process.exit(1)
})
