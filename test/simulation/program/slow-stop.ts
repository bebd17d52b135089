/** The only proxy, which has leases, restarts during a slow upload. */
import { ENDS_AT } from './api.ts'
import type { Connection } from './client.ts'
import { acquireSurely, release, renew } from './ownership.ts'
import { put, sendWrite } from './requests.ts'
import type { Simulation } from './simulation.ts'

/** The port closes this long before `shutdownTimeout` at the latest. */
const CLOSED_MS = 5_000

/** Shorter than any `clientTimeout`. */
const PAUSE_MS = 1_200

/** Call it when the faults are over. While the upload lasts, the holder of another scope renews and writes. */
export async function checkSlowStop(simulation: Simulation): Promise<void> {
  const { machine, cluster, trace } = simulation
  if (cluster.version.limits.shutdownTimeoutMs <= CLOSED_MS) return
  const [slot] = cluster.slots
  const uploader = await acquireSurely(simulation, '/jobs/1', '15s')
  const holder = await acquireSurely(simulation, '/jobs/2', '2s')
  const endsAt = machine.now + 2 * PAUSE_MS
  const script = async (connection: Connection) => {
    for (const chunk of ['1\r\na\r\n', '1\r\nb\r\n']) {
      connection.send(chunk)
      await machine.sleep(PAUSE_MS)
    }
    connection.send('0\r\n\r\n')
  }
  const headers = { 'Transfer-Encoding': 'chunked', [ENDS_AT]: endsAt }
  const upload = sendWrite(simulation, { ...put(uploader), body: '', headers, script })
  await machine.sleep(200)
  const stopped = cluster.stop(slot)
  while (machine.now < endsAt - 200) {
    await renew(simulation, holder)
    const { name, result } = await sendWrite(simulation, put(holder))
    trace.check(6, result === 'accepted', `${name} failed while a stop waited for an upload`, name)
    await machine.sleep(150)
  }
  const { name, result } = await upload
  trace.check(6, result === 'accepted' && (await stopped), `the stop cut ${name} short`, name)
  await stopped
  await cluster.start(slot)
  for (const lease of [uploader, holder]) await release(simulation, lease)
}
