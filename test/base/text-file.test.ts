/** What the readers of secrets do with a file that was saved as Windows-1252. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { readPem } from '../../src/http/net/certificate.ts'
import { hashKey } from '../../src/http/permissions.ts'
import { readClientKeys } from '../../src/server/client-keys.ts'
import { readAccess } from '../../src/stores/etcd/access.ts'
import { readPassfile } from '../../src/stores/postgres/files.ts'
import { readEndpoints } from '../../src/stores/postgres/settings.ts'
import { findTlsFiles, readValue } from '../../src/stores/secret.ts'
import { selfSigned } from '../support/certificate.ts'
import { configFor } from '../support/config.ts'
import { temporaryFolder } from '../support/folder.ts'

async function saved(folder: string, name: string, text: string): Promise<string> {
  await writeFile(join(folder, name), text, { encoding: 'latin1', mode: 0o600 })
  return join(folder, name)
}

test('a password with invalid bytes is refused with the cause, and is not garbled', async (t) => {
  const folder = await temporaryFolder(t)
  const passwordFile = await saved(folder, 'password', 'prüfung\n')
  const passfile = await saved(folder, 'pgpass', '*:*:*:*:prüfung\n')
  const readers = [
    () => readValue(folder, 'password'),
    () => readEndpoints({ url: 'postgres://a@127.0.0.1/b', schema: 'a', passwordFile }),
    () => readPassfile(passfile, [[], [], [], []]),
    () => readAccess({ prefix: '/', passwordFile }),
  ]
  for (const read of readers) await assert.rejects(read, /cannot be read: .*save it as UTF-8/)
})

test('the comments of key and certificate files may have any encoding', async (t) => {
  const folder = await temporaryFolder(t)
  const keyFile = await saved(folder, 'keys', '# für Jobs\nsecret\n')
  const keys = await readClientKeys(
    configFor('http://127.0.0.1:9000', folder, {
      clients: [{ name: 'a', keyFile, scopes: ['/'] }],
    }),
  )
  assert.deepEqual(keys.get(keyFile), [hashKey('secret')])

  const { cert } = await selfSigned(folder, 'DNS:localhost')
  const ca = await saved(folder, 'ca.crt', `friendlyName: Prüfstelle\n${cert}`)
  assert.ok((await readPem({ ca })).ca.endsWith(cert))
  assert.equal((await findTlsFiles(folder)).ca, ca)
  assert.ok((await readAccess({ prefix: '/', tls: { ca } })).tls.secureContext)
})
