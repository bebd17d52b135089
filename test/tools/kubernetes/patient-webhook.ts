/**
 * The webhook in a process of its own, so that a test can read its memory. Unlike `inject serve`, it waits long for a
 * request, because a busy machine needs more than ten seconds for a million chunks. Arguments: PORT CERT KEY.
 */
import { createLog } from '../../../src/base/log.ts'
import { startWebhook } from '../../../src/tools/kubernetes/webhook.ts'
import { INJECTOR } from '../../support/kubernetes/samples.ts'

const [port = '', cert = '', key = ''] = process.argv.slice(2)
const listen = { host: '127.0.0.1', port: Number(port) }
await startWebhook(
  { listen, certificate: { cert, key }, injector: INJECTOR, requestTimeoutMs: 120_000 },
  createLog('info', process.stdout),
)
process.stdout.write('"started"\n')
