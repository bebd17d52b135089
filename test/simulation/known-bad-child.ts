import { createLog } from '../../src/base/log.ts'
import { serve } from '../../src/server/serve.ts'
import { configFor } from '../support/harness.ts'
import { createKnownBad } from './known-bad.ts'

/** The program that known-bad.slow.test.ts starts for a case in which the proxy is expected to die. */
const [url = '', dataFolder = ''] = process.argv.slice(2)
const running = await serve(configFor(url, dataFolder), {
  forwarder: createKnownBad,
  log: () => createLog('silent', { write: () => undefined }),
})
process.send?.(running.addresses)
