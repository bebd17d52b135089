/** A day of ordinary work. A healthy proxy must be calm after each part of it, and never need action or alert. */
import assert from 'node:assert/strict'
import type { Grant } from '../../../../src/core/lease/schemas.ts'
import type { Connection } from '../client.ts'
import type { Slot } from '../cluster.ts'
import { json } from '../ownership.ts'
import { API_PORTS, HOUR, MINUTE, SECOND, Site, type Options, type Request } from './site.ts'

/** The deployment. Times are the defaults, apart from `settle`. */
export interface Day {
  readonly replicas: number
  readonly hasLeases: boolean
  /** It has the route of `--declare`, instead of one by path. */
  readonly declares: boolean
  readonly settle?: string
}

export const DAYS: readonly Day[] = [
  { replicas: 1, hasLeases: true, declares: true },
  { replicas: 1, hasLeases: false, declares: false, settle: '5m' },
  { replicas: 2, hasLeases: false, declares: true },
  { replicas: 3, hasLeases: true, declares: false, settle: '30s' },
]

const SCOPE = '/jobs/1'

interface Part {
  readonly play: (office: Office) => Promise<unknown>
  /** While it lasts, something waits or has failed, which may be a warning. */
  readonly mayWarn?: true
}

const PARTS: Readonly<Record<string, Part>> = {
  'cron jobs contend': { play: contend },
  'a former owner retries': { play: retryAsFormerOwner },
  'a few writes get a 404': { play: deleteWhatIsGone },
  'a scanner comes by': { play: scan },
  'uploads are aborted': { play: abortUploads, mayWarn: true },
  'the replicas restart one by one': { play: restartReplicas, mayWarn: true },
  'the API restarts': { play: restartApi, mayWarn: true },
  'the machine is loaded': { play: pauseReplicas, mayWarn: true },
}

/** Resolves to the reason if the day is not calm. */
export function playDay(seed: number, day: Day, options: Omit<Options, 'replicas'>) {
  const site = new Site(seed, { ...options, replicas: day.replicas })
  site.settings = {
    upstream: { url: `http://127.0.0.1:${API_PORTS[0]}` },
    fence: { settle: day.settle },
    leases: day.hasLeases,
    routes: [day.declares ? { path: '/**', declare: [SCOPE] } : { path: '/jobs/{job:int}/**' }],
  }
  const office = new Office(site, day)
  return site.run(async () => {
    await office.runJob()
    // Each part comes twice, because a finding may need more than one occurrence.
    const parts = [...Object.entries(PARTS), ...Object.entries(PARTS)]
    while (parts.length > 0) {
      for (const [name, part] of parts.splice(
        site.machine.random.between(0, parts.length - 1),
        1,
      )) {
        options.print?.(name)
        await office.watch(name, part)
        await site.pass(1.5 * HOUR, 5 * SECOND)
        await office.expect('calm', `an hour after ${name}`)
      }
    }
  })
}

interface Owner {
  readonly token: string
  readonly lease?: string
}

/** The workers, and somebody who keeps an eye on `status`. */
class Office {
  readonly site: Site
  readonly #day: Day
  /** The replica that is restarting. As behind a load balancer, it gets no requests. */
  draining: Slot | undefined
  #token = 0
  #turn = 0

  constructor(site: Site, day: Day) {
    this.site = site
    this.#day = day
  }

  get slot(): Slot | undefined {
    const ready = this.site.running.filter((slot) => slot !== this.draining)
    return ready[this.#turn++ % ready.length]
  }

  async watch(name: string, { play, mayWarn }: Part): Promise<void> {
    let isOver = false
    const played = play(this).then(() => (isOver = true))
    for (let pauseMs = 100; !(isOver as boolean); pauseMs = Math.min(1.3 * pauseMs, 20 * SECOND)) {
      await this.expect(mayWarn ? 'no action' : 'calm', `while ${name}`)
      await Promise.race([played, this.site.machine.sleep(pauseMs)])
    }
    await this.expect(mayWarn ? 'no action' : 'calm', `just after ${name}`)
    if (mayWarn) await this.runJob()
  }

  async expect(state: 'calm' | 'no action', when: string): Promise<void> {
    const { slot } = this
    if (slot === undefined) return
    const [{ isCalm, needsAction, text }, alerts] = await Promise.all([
      this.site.look(slot),
      this.site.alerts(slot),
    ])
    const holds = (state === 'calm' ? isCalm : !needsAction) && alerts.length === 0
    assert.ok(holds, `expected ${state} ${when}:\n\n${text}\n${alerts.join('\n')}`)
  }

  async send(request: Request) {
    for (;;) {
      const { slot } = this
      if (slot !== undefined) return this.site.send(slot, { sender: '10.0.0.1', ...request })
      await this.site.machine.sleep(SECOND)
    }
  }

  write({ token }: Owner, request: Partial<Request> = {}) {
    const scope = this.#day.declares ? SCOPE : undefined
    const headers = { 'Fencing-Token': token, 'Fencing-Token-Scope': scope, ...request.headers }
    return this.send({ line: `PUT ${SCOPE}/state`, ...request, headers })
  }

  /** Repeats a write that got a 5xx or no response. Resolves to its last status. */
  async writeSurely(owner: Owner): Promise<number> {
    for (;;) {
      const { status } = await this.write(owner)
      if (status > 0 && status < 500) return status
      await this.site.machine.sleep(250)
    }
  }

  /** Resolves to undefined if the lease is not granted within `wait`. */
  async tryToOwn(wait: string): Promise<Owner | undefined> {
    if (!this.#day.hasLeases) return { token: String(++this.#token) }
    const request = json('POST /_fencing/leases', { scope: SCOPE, ttl: '2m', wait })
    const { status, body } = await this.send(request)
    return status === 201 ? (JSON.parse(body) as Grant) : undefined
  }

  /** Becomes the owner, writes once, does `work`, and releases the lease. */
  async runJob(work?: (owner: Owner) => Promise<unknown>): Promise<Owner> {
    let owner = await this.tryToOwn('1m')
    while (owner === undefined) {
      await this.site.machine.sleep(SECOND)
      owner = await this.tryToOwn('1m')
    }
    assert.equal(await this.writeSurely(owner), 200)
    await work?.(owner)
    await this.release(owner)
    return owner
  }

  async release({ lease }: Owner): Promise<void> {
    if (lease !== undefined) await this.send({ line: `DELETE /_fencing/leases/${lease}` })
  }

  /** The owner writes twice a second until `event` is over. */
  writeDuring(event: () => Promise<unknown>): Promise<unknown> {
    return this.runJob(async (owner) => {
      let isOver = false
      void event().then(() => (isOver = true))
      while (!(isOver as boolean)) {
        assert.equal(await this.writeSurely(owner), 200)
        await this.site.machine.sleep(500)
      }
    })
  }
}

/** Three hosts start the same job in each of five minutes. Those that lose the lease, or their token, give up. */
async function contend(office: Office): Promise<void> {
  const { site } = office
  const job = async (wait: string) => {
    await site.machine.sleep(site.machine.random.between(0, 300))
    const owner = await office.tryToOwn(wait)
    if (owner === undefined) return
    for (let i = 0; i < 4 && (await office.writeSurely(owner)) === 200; i++)
      await site.machine.sleep(100)
    await office.release(owner)
  }
  for (let i = 0; i < 5; i++) {
    await Promise.all(['0s', '0s', '10s'].map(job))
    await site.pass(MINUTE, SECOND)
  }
}

async function retryAsFormerOwner(office: Office): Promise<void> {
  const former = await office.runJob()
  const retry = async (times: number) => {
    for (let i = 0; i < times; i++) {
      assert.equal((await office.write(former, { sender: '10.0.0.2' })).result, 'stale')
      await office.site.machine.sleep(100)
    }
  }
  await office.writeDuring(() => retry(40))
  await retry(3)
}

function deleteWhatIsGone(office: Office): Promise<unknown> {
  return office.runJob(async (owner) => {
    // If this part comes twice in a row, most writes would otherwise fail.
    for (let i = 0; i < 5; i++) await office.writeSurely(owner)
    for (const name of ['a', 'b', 'c'])
      await office.write(owner, { line: `DELETE ${SCOPE}/${name}`, answer: 404 })
  })
}

async function scan(office: Office): Promise<void> {
  const paths = [
    '/',
    '/wp-login.php',
    '/cgi-bin/luci',
    '/.env',
    '/api/login',
    '/a/../../etc/passwd',
  ]
  for (const method of ['GET', 'POST', 'PUT', 'DELETE', 'PROPFIND']) {
    for (const path of [...paths, '/%zz', '/a b'])
      await office.send({ line: `${method} ${path}`, sender: '203.0.113.9', answer: 404 })
  }
}

/** The next owner then waits for them to settle. */
async function abortUploads(office: Office): Promise<void> {
  const script = async (connection: Connection) => {
    connection.send('1\r\na\r\n')
    await office.site.machine.sleep(SECOND)
    connection.close()
  }
  await office.runJob(async (owner) => {
    for (let i = 0; i < 3; i++)
      await office.write(owner, { headers: { 'Transfer-Encoding': 'chunked' }, script })
  })
  await office.runJob()
}

function restartReplicas(office: Office): Promise<unknown> {
  const { cluster, machine } = office.site
  return office.writeDuring(async () => {
    for (const slot of cluster.slots) {
      office.draining = slot
      await machine.sleep(3 * SECOND)
      await cluster.stop(slot)
      await machine.sleep(SECOND)
      await cluster.start(slot)
      await machine.sleep(SECOND)
      office.draining = undefined
    }
  })
}

function restartApi(office: Office): Promise<unknown> {
  const { site } = office
  return office.writeDuring(async () => {
    await site.machine.sleep(250)
    site.stopApi()
    await office.send({ line: `GET ${SCOPE}/state` })
    await site.machine.sleep(5 * SECOND)
    site.startApi()
    await site.machine.sleep(3 * SECOND)
  })
}

/** The pauses are too short for a session to lapse. */
function pauseReplicas(office: Office): Promise<unknown> {
  const { cluster, machine } = office.site
  return office.writeDuring(async () => {
    for (const ms of [300, 800, 1_500, 2_000, 2_000]) {
      await machine.pause(machine.random.pick(cluster.slots).process, ms)
      await machine.sleep(SECOND)
    }
  })
}
