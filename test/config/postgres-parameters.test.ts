import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ignoredParameters } from '../../src/config/postgres-parameters.ts'
import { parsePostgresUrl, withoutPassword } from '../../src/config/postgres-url.ts'
import { store } from '../../src/config/store.ts'

function errorsOf(query: string, more = {}): string {
  const { error } = store.safeParse({ type: 'postgres', url: `postgres://db/x?${query}`, ...more })
  return error?.issues.map(({ message }) => message).join() ?? ''
}

test('a parameter that selects or protects the database is refused by name unless it is honoured', () => {
  const refused = {
    gssencmode: 'require',
    sslcertmode: 'require',
    sslmode: 'no-verify',
    ssl: 'yes',
    channel_binding: 'required',
    require_auth: '!md5,password',
    replication: 'database',
    target_session_attrs: 'read-only',
    scram_client_key: 'secret',
    sslMode: 'require',
    channelBinding: 'require',
    db_name: 'jobs',
    username: 'fence',
  }
  for (const [name, value] of Object.entries(refused)) {
    assert.match(errorsOf(`${name}=${value}`), new RegExp(`^the parameter ${name} `))
  }
  assert.match(errorsOf('sslmode=disable', { tls: {} }), /sslmode=disable/)
})

test('harmless parameters are accepted, and those without effect are listed', () => {
  const query = 'application_name=a&pgbouncer=true&socketTimeout=5&keepalives_count=3'
  assert.equal(errorsOf(query), '')
  const ignored = ignoredParameters(parsePostgresUrl(`postgres://?${query}`) ?? {})
  assert.deepEqual(ignored, ['pgbouncer', 'socketTimeout', 'keepalives_count'])
})

test('a URL may have IPv6 hosts, and an @ in its password or query', () => {
  assert.deepEqual(parsePostgresUrl('postgres://u:a@b@[::1]:5,db/x'), {
    user: 'u',
    password: 'a@b',
    host: '[::1],db',
    port: '5,',
    dbname: 'x',
  })
  assert.deepEqual(parsePostgresUrl('postgres://db:5?user=a@b'), {
    host: 'db',
    port: '5',
    user: 'a@b',
  })
})

test('secret parameters are masked', () => {
  const url = 'postgres://?oauth_client_secret=a&scram_server_key=b'
  assert.equal(withoutPassword(url), 'postgres://?oauth_client_secret=***&scram_server_key=***')
})
