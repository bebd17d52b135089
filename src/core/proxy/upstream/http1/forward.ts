import { connectorTo } from '../connect.ts'
import { Deadlines } from '../deadlines.ts'
import type { Forwarder } from '../exchange.ts'
import { NewConnections } from '../new-connections.ts'
import { TRAFFIC, type Traffic } from '../traffic.ts'
import { HttpExchange, type StopState } from './http-exchange.ts'
import { Pins, type PinningSettings } from './pins.ts'
import { SharedPool } from './pool.ts'

/**
 * The HTTP/1.1 client for the upstream. It handles headers, framing and timeouts, and reports the
 * facts of each exchange.
 *
 * Why not a library: the barrier has to know whether any byte of a request may have been sent,
 * whether all were, and whether the response was complete. http-proxy reports none of this, and it
 * forwards a chunked DELETE so that the upstream executes the body as a second request
 * (CVE-2026-29057). undici reports it, but doubles the cost of a small write. The hard part,
 * response framing, is left to llhttp.
 */

/**
 * Creates the client, with one pool for each kind of traffic. `connect` opens the connections.
 *
 * @throws TypeError if `url` is not a valid URL. The configuration has checked that.
 */
export function createForwarder(
  settings: PinningSettings,
  connect = connectorTo(settings, true),
): Forwarder {
  const newConnections = new NewConnections()
  const poolFor = (traffic: Traffic) =>
    new SharedPool(settings, newConnections.timed(connect), settings[TRAFFIC[traffic].connections])
  const pools: Record<Traffic, SharedPool> = {
    'fenced write': poolFor('fenced write'),
    'unfenced write': poolFor('unfenced write'),
    read: poolFor('read'),
  }
  const { pins = new Pins() } = settings
  const deadlines = new Deadlines<HttpExchange>()
  const stop: StopState = { slowUploadMs: undefined }
  const openExchanges = () => deadlines.all.filter((exchange) => !exchange.isOverdue)
  return {
    send(outgoing) {
      const exchange = new HttpExchange(outgoing, settings, deadlines, stop, newConnections)
      exchange.begin(pools[outgoing.traffic], pins)
      return exchange
    },
    openExchanges,
    refuseUploads: (slowMs) => void (stop.slowUploadMs = slowMs),
    isInUse: () => openExchanges().some((exchange) => exchange.connection !== undefined),
    close() {
      for (const exchange of openExchanges()) exchange.abortFor('stopping')
      for (const pool of Object.values(pools)) pool.close()
      return Promise.resolve()
    },
  }
}
