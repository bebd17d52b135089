import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parse } from 'yaml'
import * as z from 'zod'
import { requestSocket } from '../support/admin/ask.ts'
import { acquire, lookUp, release, renew, type Leased } from '../support/lease/asks.ts'
import { configFor } from '../support/config.ts'
import { temporaryFolder } from '../support/folder.ts'
import { until } from '../support/poll.ts'
import { request, write, type HttpResponse } from '../support/request.ts'
import { startUpstream } from '../support/upstream.ts'
import { startProgram } from '../support/program.ts'
import { OPENAPI_FILE, openApiYaml } from '../scripts/openapi/document.ts'
import { captures, read } from '../support/docs/pages.ts'

interface Operation {
  readonly operationId?: string
  readonly responses: Record<
    string,
    {
      headers?: Record<string, { required?: boolean }>
      content?: Record<string, { schema: object }>
    }
  >
}

/** The published schemas allow keys of later releases. Here an undescribed key is an error. */
const strictly = (_key: unknown, value: unknown) =>
  typeof value === 'object' && value !== null && 'properties' in value
    ? { ...value, additionalProperties: false }
    : value

const { paths, components } = parse(
  read(OPENAPI_FILE).replaceAll('#/components/schemas/', '#/$defs/'),
  strictly,
) as {
  paths: Record<string, Record<string, Operation>>
  components: { schemas: Record<string, z.core.JSONSchema.JSONSchema> }
}
const OPERATIONS = Object.values(paths)
  .flatMap((item) => Object.values(item))
  .filter(({ operationId }) => operationId !== undefined)

test('the OpenAPI description is current; `npm run generate` rewrites it', () => {
  assert.deepEqual(parse(read(OPENAPI_FILE)), parse(openApiYaml()))
})

test('it has every route of both APIs', () => {
  const source = read('src/core/lease/routes.ts') + read('src/admin/routes.ts')
  const routes = captures(
    source,
    /(?:app\.(?:get|post|put|delete)\b[^(]*\(\s*| url: )['`]([^'`]+)/g,
  ).map((path) =>
    path.replace('${prefix}', '/_fencing').replace(':lease', '{lease}').replace('*', '{scope}'),
  )
  assert.deepEqual(
    new Set(Object.keys(paths)),
    new Set([...routes, '/healthz', '/readyz', '/metrics']),
  )
})

test('real responses of every operation match it', async (t) => {
  const upstream = await startUpstream(t, () => undefined)
  const folder = await temporaryFolder(t)
  const program = await startProgram(t, upstream.url, {
    folder,
    settings: { leases: { defaultTtl: '1h' } },
  })
  const { port, adminPort } = program
  const get = (path: string) => request(adminPort, { path })
  const command = (path: string, body?: object) =>
    requestSocket({ config: configFor(upstream.url, folder) }, path, body)
  const succeeded = new Set<string>()
  const expect = async (id: string, status: number, asked: Promise<HttpResponse>) => {
    const { status: actual, headers, body } = await asked
    assert.equal(actual, status, `${id}: ${body}`)
    const described = OPERATIONS.find(({ operationId }) => operationId === id)?.responses[status]
    assert.ok(described, `${id} lacks ${status}`)
    for (const [name, { required = false }] of Object.entries(described.headers ?? {}))
      assert.equal(name.toLowerCase() in headers, required, name)
    const [type = '', content] = Object.entries(described.content ?? {})[0] ?? []
    assert.equal(headers['content-type']?.split(';')[0] ?? '', type)
    if (type.endsWith('json')) {
      const schema = z.fromJSONSchema({ ...content?.schema, $defs: components.schemas })
      const documents = type.endsWith('ndjson') ? body.trim().split('\n') : [body]
      for (const document of documents) schema.parse(JSON.parse(document))
    }
    if (status < 300) succeeded.add(id)
    return body
  }

  const scope = '/jobs/17'
  const { lease, token } = JSON.parse(
    await expect('acquireLease', 201, acquire(port, { scope })),
  ) as Leased
  await expect('acquireLease', 409, acquire(port, { scope }))
  await expect('acquireLease', 400, acquire(port, { scope: 'other' }))
  await expect('getLease', 200, lookUp(port, scope))
  await expect('getLease', 404, lookUp(port, '/jobs/1'))
  await expect('renewLease', 200, renew(port, lease))
  await expect('renewLease', 410, renew(port, 'none'))

  // A write in flight and a waiting client fill the optional parts of the views.
  const pending = [write(port, token), acquire(port, { scope, holder: 'standby', wait: '1h' })]
  await until(
    async () =>
      upstream.seen.length === 1 && (await get(`/scopes${scope}`)).body.includes('standby'),
  )
  await expect('getHealth', 200, get('/healthz'))
  await expect('getReadiness', 200, get('/readyz'))
  await expect('getMetrics', 200, get('/metrics'))
  await expect('getOverview', 200, get('/overview'))
  await expect('listScopes', 200, get('/scopes'))
  await expect('listScopes', 400, get('/scopes?limit=0'))
  await expect(
    'listScopes',
    403,
    request(adminPort, { path: '/scopes', headers: { Host: 'fence.test' } }),
  )
  await expect('getScope', 200, get(`/scopes/${encodeURIComponent(scope)}`))
  await expect('getScope', 404, get('/scopes/none'))

  upstream.seen[0]?.res.end()
  await expect('releaseLease', 204, release(port, lease))
  await expect('releaseLease', 410, release(port, lease))
  await Promise.all(pending)
  await expect('releaseScope', 200, command('/release', { scope, by: 'root' }))
  await expect('releaseScope', 409, command('/release', { scope, by: 'root' }))
  await expect('unblockScope', 200, command('/unblock', { scope, by: 'root' }))
  await expect('raiseMark', 200, command('/raise', { scope: '/jobs/1', token: '9', by: 'root' }))
  const pruning = command('/prune', { prefix: '/', unusedForMs: 0, dryRun: true, by: 'root' })
  await expect('prune', 200, pruning)
  await expect('listHistory', 200, get('/history'))
  await expect('getBackup', 200, command('/backup'))
  await expect('getBackup', 403, get('/backup'))
  await program.reload({ clients: [] })
  await expect('acquireLease', 403, acquire(port, { scope }))
  await expect('reload', 200, command('/reload', {}))
  await expect('checkRoutes', 200, command('/check', { settings: { routes: [{ path: '/a' }] } }))
  assert.deepEqual(succeeded, new Set(OPERATIONS.map(({ operationId }) => operationId)))
})
