/** The image's health check, without the image. Namespaces keep it from the machine's other sockets. */
import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import path from 'node:path'
import { test, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { CLI } from '../../support/built.ts'
import { temporaryFolder } from '../../support/folder.ts'
import { skipReason } from '../../support/needs.ts'

const CONTAINER = ['-rn', '--pid', '--kill-child', '--mount-proc', 'sh', '-ec']
const LOOPBACK = 'ip link set lo up'
const canIsolate = spawnSync('unshare', [...CONTAINER, LOOPBACK]).status === 0
const skip = skipReason(!canIsolate && 'needs unshare and ip')

const SERVE = '"$NODE" "$CLI" serve --upstream http://127.0.0.1:9000 --declare a'

/** Starts the servers, each of which prints "started", and then runs the check. Rejects if that fails. */
async function check(t: TestContext, ...servers: string[]): Promise<void> {
  const script = [
    LOOPBACK,
    ...servers.flatMap((server, i) => [
      `${server} > ${i}.log &`,
      `until grep -qs started ${i}.log; do kill -0 $!; sleep 0.1; done`,
    ]),
    '"$NODE" "$CHECK"',
  ]
  const CHECK = path.resolve('deploy/release/healthcheck.js')
  await promisify(execFile)('unshare', [...CONTAINER, script.join('\n')], {
    cwd: await temporaryFolder(t),
    env: { PATH: process.env['PATH'], NODE: process.execPath, CLI: path.resolve(CLI), CHECK },
    signal: t.signal,
    killSignal: 'SIGKILL',
  })
}

test('the health check finds a proxy whose data directory has a long path', { skip }, (t) =>
  check(t, `${SERVE} --admin 9902 --data ${'d'.repeat(120)}`),
)

test("the health check passes over another program's admin.sock", { skip }, async (t) => {
  const other = `"$NODE" -e "http.createServer((_, res) => res.writeHead(404).end()).listen('./admin.sock', () => console.log('started'))"`
  // The proxy cannot create this directory, so the check reaches it last, through the port.
  await check(t, other, `FENCING_PROXY_STORE_PATH=fence.db ${SERVE} --data /proc/none`)
  await assert.rejects(check(t, other), { code: 1, stderr: /ECONNREFUSED/ })
})
