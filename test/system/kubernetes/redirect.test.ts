import assert from 'node:assert/strict'
import { execFile, spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { describe, test, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { iptablesScript, redirectRules } from '../../../src/tools/kubernetes/inject/redirect.ts'
import { until } from '../../support/poll.ts'
import { skipReason } from '../../support/needs.ts'

const run = promisify(execFile)
const ipIn = (namespace: string, ...args: string[]) => run('ip', ['-n', namespace, ...args])

/** Why this machine cannot run these tests, or false. */
function missing(): string | false {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'needs root on Linux'
  for (const tool of ['ip', 'nft', 'iptables-nft', 'iptables-legacy', 'setpriv']) {
    if (spawnSync(tool, ['-V']).error !== undefined) return `needs ${tool}`
  }
  const tried = spawnSync('ip', ['netns', 'add', `fence-try-${process.pid}`])
  if (tried.status !== 0) return `ip netns add fails: ${tried.stderr.toString()}`
  spawnSync('ip', ['netns', 'delete', `fence-try-${process.pid}`])
  return false
}

const skip = skipReason(missing())
if (skip !== false)
  process.stderr.write(`NOT TESTED: redirection in a network namespace: ${skip}\n`)

const [FENCE_USER, MESH_USER, APP_USER] = [65532, 1337, 1000]

/** A server that says its name, with the client's address for SOURCE, and then what the next one says. */
const SERVER = `
  const [, name, port, next] = process.argv
  require('node:net').createServer((socket) => {
    socket.on('error', () => {})
    socket.write(name.replace('SOURCE', socket.remoteAddress))
    if (next === undefined) socket.end()
    else require('node:net').connect(JSON.parse(next)).on('error', ({ code }) => socket.end(code)).pipe(socket)
  }).listen(Number(port), '::', () => console.log('listening'))`

const CLIENT = `
  const socket = require('node:net').connect(Number(process.argv[2]), process.argv[1])
  socket.on('data', (data) => process.stdout.write(data))
  socket.on('error', (error) => process.stdout.write(error.code))`

/** How Istio redirects, in the form of iptables-restore. Its proxy hands on from 127.0.0.6. */
const ISTIO = `*nat
:ISTIO_INBOUND - [0:0]
:ISTIO_OUTPUT - [0:0]
-A PREROUTING -p tcp -j ISTIO_INBOUND
-A OUTPUT -p tcp -j ISTIO_OUTPUT
-A ISTIO_INBOUND -p tcp --dport 15020 -j RETURN
-A ISTIO_INBOUND -p tcp -j REDIRECT --to-ports 15006
-A ISTIO_OUTPUT -s 127.0.0.6/32 -o lo -j RETURN
-A ISTIO_OUTPUT ! -d 127.0.0.1/32 -o lo -p tcp -m owner --uid-owner ${MESH_USER} -j REDIRECT --to-ports 15006
-A ISTIO_OUTPUT -o lo -j RETURN
COMMIT
`

describe('redirection in a network namespace', { skip }, () => {
  const pod = `fence-pod-${process.pid}`
  const node = `fence-node-${process.pid}`
  const inNamespace = async (namespace: string, ...command: string[]) =>
    (await run('ip', ['netns', 'exec', namespace, ...command])).stdout
  const connect = (from: string, address: string, port: number) =>
    inNamespace(from, process.execPath, '-e', CLIENT, address, String(port))
  const redirect = () => inNamespace(pod, 'nft', redirectRules(8080, 15080, FENCE_USER))

  interface Server {
    readonly name: string
    readonly port: number
    readonly user: number
    readonly next?: { readonly host: string; readonly port: number; readonly localAddress?: string }
  }
  const app: Server = { name: 'app', port: 8080, user: APP_USER }
  const other: Server = { name: 'other', port: 8081, user: APP_USER }
  const fence: Server = {
    name: 'fence, ',
    port: 15080,
    user: FENCE_USER,
    next: { host: '127.0.0.1', port: 8080, localAddress: '10.99.0.2' },
  }
  const mesh: Server = {
    name: 'mesh, ',
    port: 15006,
    user: MESH_USER,
    next: { host: '10.99.0.2', port: 8080, localAddress: '127.0.0.6' },
  }

  /** Creates two connected network namespaces: the Pod's, and one for its clients. */
  async function startPod(t: TestContext, ...servers: readonly Server[]): Promise<void> {
    const children: ChildProcess[] = []
    t.after(async () => {
      for (const child of children) {
        child.kill()
        if (child.exitCode === null && child.signalCode === null) await once(child, 'exit')
      }
      for (const namespace of [pod, node]) await run('ip', ['netns', 'delete', namespace])
    })
    for (const namespace of [pod, node]) await run('ip', ['netns', 'add', namespace])
    await ipIn(pod, 'link', 'add', 'eth0', 'type', 'veth', 'peer', 'eth0', 'netns', node)
    for (const [namespace, host] of [
      [pod, 2],
      [node, 1],
    ] as const) {
      await ipIn(namespace, 'address', 'add', `10.99.0.${host}/24`, 'dev', 'eth0')
      await ipIn(namespace, 'address', 'add', `fd99::${host}/64`, 'dev', 'eth0', 'nodad')
      for (const link of ['lo', 'eth0']) await ipIn(namespace, 'link', 'set', link, 'up')
    }
    for (const { name, port, user, next } of servers) {
      const args = [name, String(port), ...(next === undefined ? [] : [JSON.stringify(next)])]
      const as = ['setpriv', `--reuid=${user}`, `--regid=${user}`, '--clear-groups']
      const command = [process.execPath, '-e', SERVER, ...args]
      const child = spawn('ip', ['netns', 'exec', pod, ...as, ...command])
      children.push(child)
      let output = ''
      child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()))
      await until(() => output.includes('listening'), `port ${port} listens`)
    }
  }

  test('every connection to the app passes the fence, from outside the Pod and from inside', async (t) => {
    await startPod(t, app, other, fence)
    assert.equal(await connect(node, '10.99.0.2', 8080), 'app')

    await redirect()
    for (const [from, address] of [
      [node, '10.99.0.2'],
      [node, 'fd99::2'],
      [pod, '10.99.0.2'],
      [pod, '127.0.0.1'],
      [pod, '::1'],
    ] as const) {
      assert.equal(await connect(from, address, 8080), 'fence, app', `${from} to ${address}`)
    }
    assert.equal(await connect(node, '10.99.0.2', 8081), 'other', 'other ports are left alone')
  })

  for (const upstream of ['iptables-nft', 'iptables-legacy']) {
    for (const first of ['mesh', 'fence']) {
      test(`a connection passes mesh and fence, if the ${first} has set its rules first (${upstream})`, async (t) => {
        await startPod(t, app, fence, mesh)
        const setMesh = () =>
          inNamespace(pod, 'sh', '-c', `printf '%s' '${ISTIO}' | ${upstream}-restore --noflush`)
        for (const set of first === 'mesh' ? [setMesh, redirect] : [redirect, setMesh]) await set()
        assert.equal(await connect(node, '10.99.0.2', 8080), 'mesh, fence, app')
      })
    }
  }

  test('the script for --redirect-image redirects connections from outside the Pod', async (t) => {
    await startPod(t, app, fence)
    await inNamespace(pod, 'sh', '-c', iptablesScript(8080, 15080))
    for (const address of ['10.99.0.2', 'fd99::2'])
      assert.equal(await connect(node, address, 8080), 'fence, app')
    assert.equal(await connect(pod, '127.0.0.1', 8080), 'app')
  })

  test("behind a mesh and a redirect, the app still sees the fence at the Pod's address", async (t) => {
    await startPod(t, { ...app, name: 'SOURCE' }, { ...fence, name: 'SOURCE, ' }, mesh)
    await redirect()
    const [client, own] = ['::ffff:10.99.0.1', '::ffff:10.99.0.2']
    assert.equal(await connect(node, '10.99.0.2', 8080), `${client}, ${own}`)
    await inNamespace(pod, 'sh', '-c', `printf '%s' '${ISTIO}' | iptables-nft-restore --noflush`)
    assert.equal(await connect(node, '10.99.0.2', 8080), `mesh, ::ffff:127.0.0.6, ${own}`)
  })

  test('a second run changes nothing, and other rules stay', async (t) => {
    await startPod(t, app, fence)
    await inNamespace(pod, 'nft', 'table inet foreign { chain mine {}; }')
    const list = () => inNamespace(pod, 'nft', 'list', 'ruleset')
    await redirect()
    const first = await list()
    await redirect()
    assert.equal(await list(), first)
    assert.match(first, /table inet foreign/)
  })

  test('if the proxy does not listen, nothing reaches the app', async (t) => {
    await startPod(t, app)
    await redirect()
    for (const from of [node, pod]) {
      assert.equal(await connect(from, '10.99.0.2', 8080), 'ECONNREFUSED')
    }
  })
})
