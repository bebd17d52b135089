import { execFile, execFileSync } from 'node:child_process'
import { promisify } from 'node:util'
import type { Lifetime } from '../../support/harness.ts'

const run = promisify(execFile)

/**
 * A network in which each Pod has an address and ports of its own: a Linux network namespace for each
 * Pod, and a bridge between them. This needs root.
 */
export interface PodNetwork {
  /** The node's own address. Probes come from it, and no policy shuts it out. */
  readonly node: string
  /** An address for clients on this machine. Policies hold for it. */
  readonly outside: string
  /** Makes the network namespace of a Pod. */
  add(): Promise<PodAddress>
  /** Allows only these inbound connections. Undefined allows all. */
  restrict(pod: PodAddress, allowed: readonly Allowed[] | undefined): Promise<void>
  remove(pod: PodAddress): Promise<void>
}

export interface PodAddress {
  readonly ip: string
  /** The name of the network namespace. */
  readonly name: string
}

/** TCP connections to `port`, from `source` or from everywhere. Without a port, to all ports. */
export interface Allowed {
  readonly port: number | undefined
  readonly source: string | undefined
}

/** Why Pods cannot have a network here, or false. */
export function lackingNetwork(): string | false {
  const name = `fp-try-${process.pid}`
  try {
    execFileSync('ip', ['netns', 'add', name], { stdio: 'pipe' })
    execFileSync('ip', ['netns', 'delete', name], { stdio: 'pipe' })
    return false
  } catch (error) {
    if (process.env['CI'] === 'true') throw error
    return `network namespaces need root and iproute2: ${String(error)}`
  }
}

export async function createPodNetwork(t: Lifetime): Promise<PodNetwork> {
  // Addresses that are reserved for tests of networks (RFC 2544), so no real host has them.
  const subnet = `198.18.${process.pid % 256}`
  const bridge = `fp-${process.pid}`
  const node = `${subnet}.1`
  const outside = `${subnet}.2`
  const ip = (...args: string[]) => run('ip', args)
  const names = new Set<string>()
  const remove = async (name: string) => {
    if (names.delete(name)) await ip('netns', 'delete', name)
  }
  let last = 9

  // Without an address of its own, a bridge takes that of a port. Pods lose the node when it changes.
  await ip('link', 'add', bridge, 'address', '02:00:00:00:00:01', 'type', 'bridge')
  t.after(async () => {
    await Promise.all([...names].map(remove))
    await ip('link', 'delete', bridge)
  })
  await ip('address', 'add', `${node}/24`, 'dev', bridge)
  await ip('address', 'add', `${outside}/24`, 'dev', bridge)
  await ip('link', 'set', bridge, 'up')

  return {
    node,
    outside,
    async add() {
      const number = ++last
      const name = `${bridge}-${number}`
      await ip('netns', 'add', name)
      names.add(name)
      await ip('link', 'add', name, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', name)
      await ip('link', 'set', name, 'master', bridge, 'up')
      const own = `${subnet}.${number}`
      await ip('-n', name, 'address', 'add', `${own}/24`, 'dev', 'eth0')
      await ip('-n', name, 'link', 'set', 'lo', 'up')
      await ip('-n', name, 'link', 'set', 'eth0', 'up')
      return { ip: own, name }
    },
    async restrict({ name }, allowed) {
      const accepted = (allowed ?? [{ port: undefined, source: undefined }]).map(
        ({ port, source }) =>
          `-A INPUT -p tcp${source === undefined ? '' : ` -s ${source}`}${port === undefined ? '' : ` --dport ${port}`} -j ACCEPT\n`,
      )
      const child = run('ip', ['netns', 'exec', name, 'iptables-restore'])
      child.child.stdin?.end(
        `*filter\n-A INPUT -i lo -j ACCEPT\n-A INPUT -s ${node} -j ACCEPT\n${accepted.join('')}` +
          // Only new connections are refused, so that the Pod gets responses to its own.
          '-A INPUT -p tcp --syn -j REJECT --reject-with tcp-reset\nCOMMIT\n',
      )
      await child
    },
    remove: ({ name }) => remove(name),
  }
}
