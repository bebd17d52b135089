import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { createPrivateKey } from 'node:crypto'
import { mkdir, rename, rm, symlink, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { test, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { readPem, watchPem, type Pem } from '../../../src/http/net/certificate.ts'
import { Conditions } from '../../../src/model/conditions.ts'
import { createLog } from '../../../src/base/log.ts'
import { selfSigned, type Certificate } from '../../support/certificate.ts'
import { temporaryFolder } from '../../support/folder.ts'
import { until } from '../../support/poll.ts'

/** PEM files: what is said of wrong ones, and that they are read again. */

test('a file that cannot be used is named, with the reason', async (t) => {
  const folder = await temporaryFolder(t)
  const own = await selfSigned(folder, 'DNS:localhost')
  const other = await selfSigned(await temporaryFolder(t), 'DNS:localhost')
  const file = async (name: string, text: string) => {
    await writeFile(path.join(folder, name), text)
    return path.join(folder, name)
  }
  const half = (text: string) => text.slice(0, text.length / 2)
  const locked = createPrivateKey(own.key).export({
    type: 'pkcs8',
    format: 'pem',
    cipher: 'aes-256-cbc',
    passphrase: 'x',
  })
  const cert = own.file
  const key = path.join(folder, 'tls.key')
  const pipe = path.join(folder, 'pipe')
  await promisify(execFile)('mkfifo', [pipe])
  const cases: readonly (readonly [Pem, RegExp])[] = [
    [{ cert: path.join(folder, 'none'), key }, /none does not exist$/],
    [{ cert, key: folder }, /is a directory$/],
    [{ cert: pipe, key }, /pipe cannot be read: it is a pipe/],
    [{ cert: '/dev/zero', key }, /zero cannot be read: it is a pipe or a device/],
    [{ cert: await file('empty', ''), key }, /empty holds no certificate/],
    [{ cert: await file('half.crt', half(own.cert)), key }, /half\.crt holds no certificate/],
    [{ cert, key: await file('half.key', half(own.key)) }, /half\.key holds no private key/],
    [{ cert, key: await file('locked', locked.toString()) }, /locked has a passphrase/],
    [{ cert, key: await file('other', other.key) }, /other is not the key of .*tls\.crt$/],
    [{ cert: key, key: cert }, /tls\.key holds no certificate/],
    [{ cert, key, clientCa: await file('ca', 'no authority') }, /ca holds no certificate/],
    [{ ca: await file('two', own.cert + half(other.cert)) }, /two holds no certificate/],
  ]
  for (const [files, message] of cases) {
    await assert.rejects(readPem(files), { name: 'CertificateError', message })
  }
  const clientCa = await file('both', own.cert + other.cert)
  const read = await readPem({ cert, key, clientCa })
  assert.deepEqual(read, { cert: own.cert, key: own.key, clientCa: own.cert + other.cert })
})

/** Watches files that lie, as in Kubernetes, behind a symbolic link. */
async function startWatch(t: TestContext, first: Certificate) {
  const folder = await temporaryFolder(t)
  const log: Record<string, unknown>[] = []
  const write = (line: string) => void log.push(JSON.parse(line) as Record<string, unknown>)
  let version = 0
  /** Puts both files in place at once. */
  const put = async ({ cert, key }: Pem) => {
    const to = path.join(folder, `${version++}`)
    await mkdir(to)
    if (cert !== undefined) await writeFile(path.join(to, 'tls.crt'), cert)
    if (key !== undefined) await writeFile(path.join(to, 'tls.key'), key)
    await symlink(to, path.join(folder, 'new'))
    await rename(path.join(folder, 'new'), path.join(folder, 'data'))
  }
  await put(first)
  const files = {
    cert: path.join(folder, 'data', 'tls.crt'),
    key: path.join(folder, 'data', 'tls.key'),
  }
  const used: string[] = []
  const use = ({ cert }: Pem) => void used.push(cert ?? '')
  const stop = watchPem(
    files,
    await readPem(files),
    new Conditions(createLog('info', { write })),
    use,
    1,
  )
  t.after(stop)
  const events = (name: string) => log.filter(({ event }) => event === name)
  return { files, put, used, events, stop }
}

test('renewed files are used; while they are wrong the previous certificate stays, and the log says so once', async (t) => {
  const first = await selfSigned(await temporaryFolder(t), 'DNS:first')
  const second = await selfSigned(await temporaryFolder(t), 'DNS:second')
  const { files, put, used, events, stop } = await startWatch(t, first)
  await put({ cert: second.cert, key: first.key })
  await until(() => events('certificate_unreadable').length === 1)
  await put({ cert: second.cert })
  await until(() => events('certificate_unreadable').length === 2)
  assert.deepEqual(used, [])
  await put(second)
  await until(() => used.length === 1)
  await rm(files.key)
  await until(() => events('certificate_unreadable').length === 3)
  await put(first)
  await until(() => used.length === 2)
  assert.deepEqual(used, [second.cert, first.cert])
  assert.equal(events('certificate_read').length, 2)
  assert.equal(events('certificate_unreadable').length, 3)
  stop()
})

test('a certificate that expires soon, or has expired, is a warning, once', async (t) => {
  const HOUR = 3_600_000
  const now = Date.now()
  const first = await selfSigned(await temporaryFolder(t), 'DNS:first')
  const { events } = await startWatch(t, first)
  t.mock.timers.enable({ apis: ['Date'], now: now + 24 * HOUR })
  for (const [hours, expected] of [
    [47, /expires soon/],
    [49, /has expired/],
  ] as const) {
    const before = events('certificate_expires').length
    t.mock.timers.setTime(now + hours * HOUR)
    await until(() => events('certificate_expires').length > before)
    assert.match(String(events('certificate_expires').at(-1)?.['msg']), expected)
  }
  assert.equal(events('certificate_expires').length, 2)
})
