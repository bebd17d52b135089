import { execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, rmSync, writeFileSync } from 'node:fs'
import net from 'node:net'
import path from 'node:path'
import type { TestContext } from 'node:test'
import { promisify } from 'node:util'
import { freePort } from '../../support/free-port.ts'
import { provide } from '../../support/tools.ts'
import { startDaemon } from '../../support/daemon.ts'
import { PATH } from '../../support/docs/recipe.ts'
import { restoringProgram } from '../../support/stores/etcd/server.ts'
import { recipeFile } from './script.ts'

/** A lease service with a recipe, as installed on this machine. */
export interface Service {
  /** The name of its script in config/recipes/locks. */
  readonly recipe: string
  readonly commands: readonly string[]
  /** The Debian packages with the commands. */
  readonly packages: string
  /** A program that Debian does not have. */
  readonly fromConda?: Parameters<typeof provide>[0]
  /** Starts the service with its data in `folder`. It stops when the test ends. */
  start(t: TestContext, folder: string): Promise<StartedService>
}

export interface StartedService {
  /** Where a recipe finds the service. */
  readonly env: NodeJS.ProcessEnv
  /** Crashes the service and starts it again with the same data. */
  crash(): Promise<void>
  /** Returns the service to its state before the first lock, in a way that happens in practice. */
  goBack(): Promise<void>
}

const etcd: Service = {
  recipe: 'etcd',
  commands: ['etcd', 'etcdctl'],
  packages: 'etcd-server etcd-client',
  async start(t, folder) {
    const url = `http://127.0.0.1:${await freePort()}`
    const peerUrl = `http://127.0.0.1:${await freePort()}`
    const env = { ETCDCTL_ENDPOINTS: url }
    const open = (data: string) =>
      startDaemon(
        t,
        'etcd',
        [
          `--data-dir=${path.join(folder, data)}`,
          '--logger=zap',
          `--listen-client-urls=${url}`,
          `--advertise-client-urls=${url}`,
          `--listen-peer-urls=${peerUrl}`,
          `--initial-advertise-peer-urls=${peerUrl}`,
          `--initial-cluster=default=${peerUrl}`,
        ],
        () => succeeds('etcdctl', ['endpoint', 'health'], env),
      )
    const backup = path.join(folder, 'backup')
    let daemon = await open('data')
    await run('etcdctl', ['snapshot', 'save', backup], env)
    return {
      env,
      async crash() {
        await daemon.stop()
        daemon = await open('data')
      },
      async goBack() {
        await daemon.stop()
        await run(restoringProgram(), [
          'snapshot',
          'restore',
          backup,
          `--data-dir=${path.join(folder, 'restored')}`,
          `--initial-cluster=default=${peerUrl}`,
          `--initial-advertise-peer-urls=${peerUrl}`,
        ])
        daemon = await open('restored')
      },
    }
  },
}

const zookeeper: Service = {
  recipe: 'zookeeper',
  commands: ['zkServer.sh', 'zkCli.sh'],
  packages: 'zookeeper',
  async start(t, folder) {
    const port = await freePort()
    const data = path.join(folder, 'data')
    const config = path.join(folder, 'zoo.cfg')
    writeFileSync(
      config,
      [
        'tickTime=500',
        `dataDir=${data}`,
        'admin.enableServer=false',
        `clientPort=${port}`,
        'clientPortAddress=127.0.0.1',
        '',
      ].join('\n'),
    )
    // It accepts connections before it serves sessions.
    const isServing = async () =>
      (await accepts(port)) && succeeds('zkCli.sh', ['-server', `127.0.0.1:${port}`, 'ls', '/'], {})
    const open = () =>
      startDaemon(t, 'zkServer.sh', ['start-foreground', config], isServing, {
        env: { JMXDISABLE: 'true', ZOO_LOG_DIR: folder },
      })
    let daemon = await open()
    return {
      env: { ZOOKEEPER: `127.0.0.1:${port}` },
      async crash() {
        await daemon.stop()
        daemon = await open()
      },
      async goBack() {
        await daemon.stop()
        rmSync(data, { recursive: true })
        daemon = await open()
      },
    }
  },
}

const consul: Service = {
  recipe: 'consul',
  commands: ['curl', 'jq'],
  packages: 'curl jq',
  fromConda: 'consul',
  async start(t, folder) {
    const port = await freePort()
    const ports = { http: port, dns: -1, grpc: -1, serf_wan: -1 }
    const config = path.join(folder, 'consul.json')
    writeFileSync(
      config,
      JSON.stringify({
        server: true,
        bootstrap_expect: 1,
        bind_addr: '127.0.0.1',
        data_dir: path.join(folder, 'data'),
        performance: { raft_multiplier: 1 },
        disable_update_check: true,
        ports: { ...ports, serf_lan: await freePort(), server: await freePort() },
      }),
    )
    const env = { CONSUL_HTTP_ADDR: `127.0.0.1:${port}` }
    const open = () =>
      startDaemon(t, provide('consul'), ['agent', '-config-file', config], () =>
        succeeds(provide('consul'), ['kv', 'put', 'ready'], env),
      )
    let daemon = await open()
    return {
      env,
      async crash() {
        await daemon.stop()
        daemon = await open()
      },
      async goBack() {
        await daemon.stop()
        rmSync(path.join(folder, 'data'), { recursive: true })
        daemon = await open()
      },
    }
  },
}

const redis: Service = {
  recipe: 'redis',
  commands: ['redis-server', 'redis-cli'],
  packages: 'redis-server redis-tools',
  async start(t, folder) {
    const port = await freePort()
    const url = `redis://127.0.0.1:${port}`
    const open = (appendOnly: 'yes' | 'no') =>
      startDaemon(
        t,
        'redis-server',
        [
          ['--port', String(port)],
          ['--bind', '127.0.0.1'],
          ['--dir', folder],
          ['--appendonly', appendOnly],
          ['--save', ''],
        ].flat(),
        () => succeeds('redis-cli', ['-e', '-u', url, 'PING'], {}),
      )
    let daemon = await open('yes')
    return {
      env: { REDIS_URL: url },
      async crash() {
        await daemon.stop()
        daemon = await open('yes')
      },
      async goBack() {
        await daemon.stop()
        daemon = await open('no')
      },
    }
  },
}

const postgresql: Service = {
  recipe: 'postgresql',
  commands: ['initdb', 'postgres', 'pg_dump', 'psql'],
  packages: 'postgresql',
  async start(t, folder) {
    // PostgreSQL refuses to run as root. Its package creates a user for it.
    const user = process.getuid?.() === 0 ? { uid: idOf('-u'), gid: idOf('-g') } : undefined
    if (user !== undefined) chownSync(folder, user.uid, user.gid)
    const data = path.join(folder, 'data')
    const backup = path.join(folder, 'backup.sql')
    const env = { PGHOST: folder, PGUSER: 'postgres' }
    const open = () =>
      startDaemon(
        t,
        'postgres',
        ['-D', data, '-k', folder, '-c', 'listen_addresses='],
        () => succeeds('psql', ['-c', 'SELECT 1'], env),
        // This crashes it without leaving children behind. It does not even write a checkpoint.
        { ...user, stopSignal: 'SIGQUIT' },
      )
    await run('initdb', ['-D', data, '-U', 'postgres', '-A', 'trust', '--no-sync'], {}, user)
    let daemon = await open()
    await run('psql', ['-c', recipeFile('locks/postgresql.sql')], env)
    await run('pg_dump', ['--clean', '-f', backup], env)
    return {
      env,
      async crash() {
        await daemon.stop()
        daemon = await open()
      },
      async goBack() {
        await run('psql', ['-v', 'ON_ERROR_STOP=1', '-f', backup], env)
      },
    }
  },
}

export const SERVICES: readonly Service[] = [etcd, zookeeper, consul, redis, postgresql]

/** Must not block, because the proxy of a concurrent test runs in this process and has timeouts. */
async function run(
  command: string,
  args: readonly string[],
  env: NodeJS.ProcessEnv = {},
  identity: { readonly uid?: number; readonly gid?: number } = {},
): Promise<void> {
  await promisify(execFile)(command, args, { ...identity, cwd: '/', env: { ...env, PATH } })
}

async function succeeds(
  command: string,
  args: readonly string[],
  env: NodeJS.ProcessEnv,
): Promise<boolean> {
  const child = spawn(command, args, { env: { ...env, PATH }, stdio: 'ignore' })
  const [code] = (await once(child, 'exit')) as [number | null]
  return code === 0
}

export function accepts(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = net.connect({ port, host: '127.0.0.1' })
    socket.on('connect', () => {
      socket.destroy()
      resolve(true)
    })
    socket.on('error', () => resolve(false))
  })
}

function idOf(which: '-u' | '-g'): number {
  return Number(execFileSync('id', [which, 'postgres'], { encoding: 'utf8' }))
}
