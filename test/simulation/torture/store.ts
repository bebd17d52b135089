/**
 * The store that several sidecars share: real servers, and a link to them for each sidecar. It is a program
 * of its own, which cleans up when its parent has ended, however that went. Arguments: which store, how many
 * sidecars, the seed, and `redundant` or `single`.
 */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { inspect } from 'node:util'
import type { FileSettings } from '../../../src/config/config.ts'
import { createSharedStore } from '../../support/new-store.ts'
import { startEtcd } from '../../support/stores/etcd/server.ts'
import { startPostgres } from '../../support/stores/postgres/server.ts'
import { Link, type LinkWeather } from './link.ts'
import { Random } from '../../support/simulation/random.ts'
import { SESSION_TTL_MS, type StoreName } from './settings.ts'

export type ToStore =
  | { readonly do: 'link'; readonly of: number; readonly weather: LinkWeather }
  /** The duration. */
  | { readonly do: 'pause' | 'kill' | 'lose standby' | 'fail over'; readonly ms: number }

export interface Asked {
  readonly id: number
  readonly told: ToStore
}

export type FromStore =
  /** The setting `store` of each sidecar. */
  | { readonly say: 'ready'; readonly settings: readonly StoreSettings[] }
  /** What was asked for is over, and all servers work. */
  | { readonly say: 'done'; readonly id: number }

export type StoreSettings = NonNullable<FileSettings['store']>

interface Servers {
  settingsFor(link: Link): Promise<StoreSettings>
  pause(ms: number): Promise<void>
  kill(ms: number): Promise<void>
  loseStandby(ms: number): Promise<void>
  /** Kills the primary or the leader, and resolves when another server has its role. */
  failOver(ms: number): Promise<void>
}

const [name = '', sidecars = '', seed = '', redundancy] = process.argv.slice(2)
const isRedundant = redundancy === 'redundant'
const random = new Random(Number(seed))
const ends: (() => unknown)[] = []
const t = { after: (end: () => unknown) => void ends.push(end) }
const faults: Promise<void>[] = []
let isEnding = false
const sessionTtl = `${SESSION_TTL_MS}ms`

async function postgres(): Promise<Servers> {
  let server = await startPostgres(t)
  let standby = isRedundant ? await server.addStandby(true) : undefined
  return {
    async settingsFor(link) {
      const url = `postgres://postgres@127.0.0.1:${await link.to(() => server.port)}/postgres`
      return { type: 'postgres', url, sessionTtl }
    },
    async pause(ms) {
      await server.pause()
      await delay(ms)
      server.resume()
    },
    async kill(ms) {
      await server.kill()
      await delay(ms)
      await server.start()
    },
    async loseStandby(ms) {
      assert.ok(standby !== undefined)
      await standby.kill()
      await delay(ms)
      await standby.start()
    },
    async failOver(ms) {
      assert.ok(standby !== undefined)
      const [old, promoted] = [server, standby]
      await old.kill()
      await delay(ms)
      await promoted.promote()
      // The sidecars come only afterwards, so that every commit that they see is on two servers.
      standby = await promoted.addStandby(true)
      server = promoted
      await rm(old.folder, { recursive: true })
    },
  }
}

async function etcd(): Promise<Servers> {
  const cluster = await startEtcd(t, { members: isRedundant ? 3 : 1 })
  /** The leader, or any one, or two, without which the third can do nothing. */
  const some = async () => {
    const [first, ...others] = [...cluster.members].sort(() => random.fraction() - 0.5)
    if (random.chance(0.4)) return [await cluster.leader()]
    return [first, ...(random.chance(0.3) ? others.slice(1) : [])].filter(
      (one) => one !== undefined,
    )
  }
  return {
    async settingsFor(link) {
      const ports = cluster.endpoints.map((endpoint) => Number(new URL(endpoint).port))
      const endpoints = []
      for (const port of ports) endpoints.push(`http://127.0.0.1:${await link.to(port)}`)
      return { type: 'etcd', endpoints, sessionTtl }
    },
    async pause(ms) {
      const paused = await some()
      for (const member of paused) await member.pause()
      await delay(ms)
      for (const member of paused) member.resume()
    },
    async kill(ms) {
      const killed = await some()
      for (const member of killed) await member.stop()
      await delay(ms)
      for (const member of killed) member.start()
      await cluster.ready()
    },
    loseStandby: () => Promise.reject(new Error('etcd has no standby')),
    async failOver(ms) {
      const old = await cluster.leader()
      await old.stop()
      await cluster.ready(cluster.members.filter((member) => member !== old))
      await delay(ms)
      old.start()
      await cluster.ready()
    },
  }
}

const START: Record<Exclude<StoreName, 'sqlite'>, () => Promise<Servers>> = { postgres, etcd }

function tell(said: FromStore): void {
  // The parent may just have ended. Without a callback, that error would end this program at once.
  process.send?.(said, () => undefined)
}

async function obey(told: ToStore, servers: Servers, links: readonly Link[]): Promise<void> {
  switch (told.do) {
    case 'link':
      links[told.of]?.become(told.weather)
      return
    case 'pause':
      return servers.pause(told.ms)
    case 'kill':
      return servers.kill(told.ms)
    case 'lose standby':
      return servers.loseStandby(told.ms)
    case 'fail over':
      return servers.failOver(told.ms)
    default:
      told satisfies never
  }
}

async function run(): Promise<void> {
  const servers = await START[name as keyof typeof START]()
  const links = Array.from({ length: Number(sidecars) }, () => new Link(new Random(random.seed())))
  const settings = []
  for (const link of links) settings.push(await servers.settingsFor(link))
  await createSharedStore(settings[0])
  process.on('message', ({ id, told }: Asked) => {
    faults.push(obey(told, servers, links).then(() => tell({ say: 'done', id }), fail))
  })
  tell({ say: 'ready', settings })
}

// Ctrl-C in a terminal reaches this program, too. It still has to clean up.
for (const signal of ['SIGHUP', 'SIGINT', 'SIGTERM'] as const) process.on(signal, () => undefined)

async function end(code: number): Promise<void> {
  if (isEnding) return
  isEnding = true
  await running
  // A fault in progress may still start a server.
  await Promise.all(faults)
  for (const each of ends.reverse()) await each()
  process.exit(code)
}

function fail(error: unknown): void {
  process.stderr.write(`${inspect(error)}\n`)
  void end(1)
}

const running = run().catch(fail)
process.on('disconnect', () => void end(0))
