/**
 * Sends requests under a lease of the JavaScript client. Its arguments are the URL, and the terms
 * of the lease in JSON. recipes.ts describes the input and output.
 *
 * This is a process of its own, because Node reads NODE_EXTRA_CA_CERTS only at its start.
 */
import { createInterface } from 'node:readline'
import { FencingClient } from '../../../../src/client/client.ts'
import type { LeaseTerms } from '../../../../src/client/types.ts'
import { explain } from './explain.ts'

function printLine(text: string): void {
  process.stdout.write(`${text.replace(/[\r\n]/g, ' ')}\n`)
}

const [url = '', terms = ''] = process.argv.slice(2)
await new FencingClient(url).withLease(JSON.parse(terms) as LeaseTerms, async (lease) => {
  printLine('held')
  for await (const line of createInterface(process.stdin)) {
    const [method = '', path = '', body = ''] = line.split(' ')
    try {
      const response = await lease.fetch(path, { method, body: body === '' ? null : body })
      printLine(`${response.status} ${await response.text()}`)
    } catch (error) {
      printLine(`error ${explain(error)}`)
    }
  }
})
