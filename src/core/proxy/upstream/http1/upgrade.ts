import type { ClientRequest, IncomingMessage } from 'node:http'
import httpProxy from 'http-proxy'
import { asError } from '../../../../base/errors.ts'
import { ResponseParser } from './parser.ts'

/**
 * `begun` is called when http-proxy has created the request to the upstream, before it adds its
 * listeners.
 */
export function createUpgrader(begun: (proxyReq: ClientRequest, req: IncomingMessage) => void) {
  // The tunnels open their connections themselves, so http-proxy needs no address.
  const proxy = httpProxy.createProxyServer({ target: 'http://upstream', ws: true })
  // http-proxy reports errors of the client's socket here. The tunnel notices them as a close.
  proxy.on('error', () => undefined)
  proxy.on('proxyReqWs', begun)
  return proxy
}

/**
 * Calls `then` with a response other than 101, and with any error that `ResponseParser` has found
 * in it so far. This second parser is needed because Node accepts transfer codings that it does not
 * decode. Checking Node's parsed headers is not enough: a tab after "chunked" can prevent decoding,
 * but Node trims that tab from the value.
 */
export function onResponse(
  proxyReq: ClientRequest,
  then: (proxyRes: IncomingMessage, error: Error | undefined) => void,
): void {
  let error: Error | undefined
  proxyReq.once('socket', (socket) => {
    const parser = new ResponseParser()
    const check = (input: Buffer) => {
      try {
        if (error === undefined) parser.read(input)
      } catch (thrown) {
        error = asError(thrown)
      }
    }
    const stop = () => {
      for (const event of HEAD_ENDS) proxyReq.off(event, stop)
      socket.off('data', check)
      parser.free()
    }
    socket.prependListener('data', check)
    for (const event of HEAD_ENDS) proxyReq.on(event, stop)
  })
  proxyReq.once('response', (proxyRes) => then(proxyRes, error))
}

const HEAD_ENDS = ['response', 'upgrade', 'close']
