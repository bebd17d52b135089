/** The two orders of `store init` and the service's first start. Root creates the store, and another user opens it. */
import assert from 'node:assert/strict'
import { sample, SERVICE } from './manual.ts'
import { STALE, type Server } from './server.ts'

const INIT = sample(SERVICE, 'init')

export async function createStoreAndStart(server: Server): Promise<void> {
  await removeState(server)
  await server.type(INIT)
  await assert.rejects(server.type(INIT), /there is already a store/)
  await server.type(sample(SERVICE, 'start'))
  await server.ready()
  await server.assertRefuses(await server.takeOver())
}

export async function startAndCreateStore(server: Server): Promise<void> {
  await removeState(server)
  await server.type(sample(SERVICE, 'start'))
  await server.ready()
  assert.equal(await server.write('1', STALE), 503)
  const command = await server.adviceOfStatus('store init')
  assert.equal(`${command}\n`, INIT)
  await server.type(command)
  await server.endsHold('1', '/current')
  await server.assertRefuses(await server.takeOver())
}

/** Leaves the machine as if the service had never run. */
async function removeState({ machine }: Server): Promise<void> {
  await machine.run(`
    systemctl stop fencing-proxy.socket &&
      rm -r /var/lib/fencing-proxy /var/lib/private/fencing-proxy`)
}
