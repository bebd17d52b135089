import assert from 'node:assert/strict'
import { symlink, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import { selfSigned } from '../support/certificate.ts'
import { temporaryFolder } from '../support/harness.ts'
import { startRun } from './wrapper.ts'

const skip = process.platform !== 'linux' && 'only Linux passes descriptors on'

/** The descriptors of the command that lead to a file in `files`. `redirections` are those of the caller's shell. */
async function listOpen(
  t: TestContext,
  files: Record<string, string>,
  flags: readonly string[],
  redirections: string,
): Promise<number[]> {
  const folder = await temporaryFolder(t)
  for (const [name, text] of Object.entries(files)) await writeFile(path.join(folder, name), text)
  await symlink('/dev/fd/30', path.join(folder, 'link'))
  const launcher = ['bash', '-c', `cd "$0" && exec "$@" ${redirections}`, folder]
  // With a token, and without a request, nothing connects to this URL.
  const url = 'https://127.0.0.1:1'
  const list = ['ls', '-l', '/proc/self/fd']
  const run = startRun(t, url, ['--token', '1', ...flags], list, {}, launcher)
  await run.exits(0)
  return run.stdout
    .split('\n')
    .filter((line) => line.includes(folder))
    .map((line) => Number(/(\d+) -> /.exec(line)?.[1]))
    .sort((a, b) => a - b)
}

describe('a key that is given as a descriptor', { skip, timeout: 240_000, concurrency: 2 }, () => {
  for (const [file, fd] of [
    ['/dev/fd/5', 5],
    ['/dev/fd/30', 30],
    ['/dev//fd/./5', 5],
    ['/proc/thread-self/fd/30', 30],
    ['link', 30],
    ['/dev/stdin', 0],
  ] as const) {
    test(`${file} is closed in the command, and other descriptors stay open`, async (t) => {
      const redirections = `${fd}<key 6<key 31<key`
      const open = await listOpen(t, { key: 'secret' }, ['--key-file', file], redirections)
      assert.deepEqual(open, [6, 31])
    })
  }

  test('a private key is closed also in the file of its certificate, and certificates stay open', async (t) => {
    const { cert, key } = await selfSigned(await temporaryFolder(t), 'DNS:localhost')
    const files = { cert, key, both: cert + key }
    const flags = ['--tls-key=/dev/fd/30', '--tls-cert=/dev/fd/31', '--tls-ca=/dev/fd/32']
    assert.deepEqual(await listOpen(t, files, flags, '30<key 31<cert 32<cert'), [31, 32])
    assert.deepEqual(await listOpen(t, files, flags, '30<both 31<both 32<both'), [])
  })
})
