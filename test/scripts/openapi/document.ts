/** Builds the OpenAPI description from the schemas that validate requests, and from the types of responses. */
import { readFileSync } from 'node:fs'
import { STATUS_CODES } from 'node:http'
import { stringify } from 'yaml'
import { CHECK } from '../../../src/admin/check-routes.ts'
import * as admin from '../../../src/admin/schemas.ts'
import { problemOf, type Problem } from '../../../src/http/problems.ts'
import * as lease from '../../../src/core/lease/schemas.ts'
import { HISTORY_EVENTS } from '../../../src/evidence/history/history.ts'
import { TypeSchemas, type Schema } from './types.ts'

export const OPENAPI_FILE = 'docs/reference/openapi.yaml'

interface ObjectSchema {
  readonly properties: Readonly<Record<string, object>>
  readonly required: readonly string[]
}

interface Operation {
  readonly route: string
  readonly summary: string
  readonly schema?: { readonly querystring: ObjectSchema; readonly body?: ObjectSchema }
  readonly responses: Readonly<Record<string, object>>
  readonly security?: readonly object[]
}

const CHECKED = {
  type: 'object',
  properties: { refusal: { type: 'object', description: 'What has changed, and the ways on.' } },
}
const TEXT = { type: 'string' }
const PREFER = {
  name: 'Prefer',
  in: 'header',
  description:
    'wait=N limits the wait for older writes to N seconds, unless the key wait is longer.',
  schema: TEXT,
}

const types = new TypeSchemas(
  [
    'src/core/lease/schemas.ts',
    'src/explain/views.ts',
    'src/model/settle-cause.ts',
    'src/explain/findings/finding.ts',
    'src/evidence/trouble.ts',
    'src/admin/prune.ts',
    'src/stores/prune.ts',
    'src/evidence/history/history.ts',
  ],
  {
    HistoryEvent: {
      ...TEXT,
      description: 'Later releases may add events.',
      examples: HISTORY_EVENTS,
    },
  },
)

function response(description: string, schema: Schema, type = 'application/json') {
  return { description, content: { [type]: { schema } } }
}

const ok = (schema: Schema, type?: string) => ({ 200: response('OK', schema, type) })
const problem = (description: string, name: string) =>
  response(description, types.ref(name), 'application/problem+json')

function leaseErrors(...problems: Problem[]) {
  const responses: Record<string, object> = { default: problem('Another error', 'LeaseProblem') }
  const all = (['lease-request', 'lease-unavailable', ...problems] as const).map((name) => ({
    name,
    ...problemOf(name, { requestId: '' }),
  }))
  for (const { status, headers } of all) {
    const same = all.filter((other) => other.status === status)
    const titles = same.map(
      ({ name, body }) => `\`${name}\`: ${(JSON.parse(body) as lease.LeaseProblem).title}.`,
    )
    responses[status] = {
      ...problem(titles.join(' '), 'LeaseProblem'),
      ...(headers.includes('Retry-After') && {
        headers: {
          'Retry-After': {
            description: 'In seconds.',
            required: true,
            schema: { type: 'integer' },
          },
        },
      }),
    }
  }
  return responses
}

function adminErrors(...statuses: number[]) {
  const listed = [400, 403, ...statuses].map(
    (status) => [status, problem(STATUS_CODES[status] ?? '', 'Problem')] as const,
  )
  return { ...Object.fromEntries(listed), default: problem('Another error', 'Problem') }
}

/** Credentials are needed only with the setting `clients`. */
const AS_CLIENT = [{}, { key: [] }, { certificate: [] }]

const LEASES: Record<string, Operation> = {
  acquireLease: {
    route: 'post /_fencing/leases',
    summary: 'Acquire the lease of a scope, after older writes have ended',
    schema: lease.ACQUIRE,
    security: AS_CLIENT,
    responses: {
      201: {
        ...response('Granted', types.ref('Grant')),
        headers: {
          Location: { description: 'The path of the lease.', required: true, schema: TEXT },
        },
      },
      ...leaseErrors('forbidden', 'lease-held', 'lease-full', 'lease-busy'),
    },
  },
  getLease: {
    route: 'get /_fencing/leases',
    summary: 'Find out who holds a scope',
    schema: lease.LOOK_UP,
    security: AS_CLIENT,
    responses: { ...ok(types.ref('LeaseStatus')), ...leaseErrors('forbidden', 'lease-none') },
  },
  renewLease: {
    route: 'post /_fencing/leases/{lease}/renew',
    summary: 'Restart the TTL of a lease',
    schema: lease.RENEW,
    responses: { ...ok(types.ref('Grant')), ...leaseErrors('lease-over') },
  },
  releaseLease: {
    route: 'delete /_fencing/leases/{lease}',
    summary: 'End a lease',
    schema: lease.RELEASE,
    responses: { 204: { description: 'Released' }, ...leaseErrors('lease-over') },
  },
}

const PROBES: Record<string, Operation> = {
  getHealth: { route: 'get /healthz', summary: 'Liveness', responses: ok(types.ref('Health')) },
  getReadiness: {
    route: 'get /readyz',
    summary: 'Readiness',
    responses: { ...ok(types.ref('Health')), 503: response('Not ready', types.ref('Health')) },
  },
  getMetrics: {
    route: 'get /metrics',
    summary: 'Prometheus metrics',
    responses: ok(TEXT, 'text/plain'),
  },
}

const QUERIES: Record<string, Operation> = {
  getOverview: {
    route: 'get /overview',
    summary: 'The overall status, and the scopes that need attention',
    schema: admin.PLAIN_GET,
    responses: { ...ok(types.ref('Overview')), ...adminErrors(429) },
  },
  listScopes: {
    route: 'get /scopes',
    summary: 'List the scopes that have a mark',
    schema: admin.LIST,
    responses: { ...ok(types.ref('ScopeList')), ...adminErrors(429) },
  },
  getScope: {
    route: 'get /scopes/{scope}',
    summary: 'All that is known about one scope',
    schema: admin.PLAIN_GET,
    responses: { ...ok(types.ref('ScopeView')), ...adminErrors(404, 429, 503) },
  },
  listHistory: {
    route: 'get /history',
    summary: 'History entries, newest first',
    schema: admin.HISTORY,
    responses: {
      200: {
        ...response('OK', { type: 'array', items: types.ref('HistoryEntry') }),
        headers: {
          'Fencing-Trouble': {
            description: 'Why the entries of some replicas are missing, percent-encoded.',
            schema: TEXT,
          },
        },
      },
      ...adminErrors(429, 503),
    },
  },
}

const COMMANDS: Record<string, Operation> = {
  releaseScope: {
    route: 'post /release',
    summary: 'End the lease of a scope, and make its token stale',
    schema: admin.RELEASE,
    responses: { ...ok(types.ref('Raised')), ...adminErrors(409, 503) },
  },
  unblockScope: {
    route: 'post /unblock',
    summary: 'End the wait for the writes of a scope, which can then land late',
    schema: admin.UNBLOCK,
    responses: { ...ok(types.ref('Unblocked')), ...adminErrors() },
  },
  raiseMark: {
    route: 'post /raise',
    summary: 'Raise the mark of a scope',
    schema: admin.RAISE,
    responses: { ...ok(types.ref('Raised')), ...adminErrors(409, 503) },
  },
  prune: {
    route: 'post /prune',
    summary: 'Delete the marks of finished scopes, and stream the totals as lines of JSON',
    schema: admin.PRUNE,
    responses: { ...ok(types.ref('PruneLine'), 'application/x-ndjson'), ...adminErrors(409) },
  },
  reload: {
    route: 'post /reload',
    summary: 'Read the configuration again',
    schema: admin.RELOAD,
    responses: { ...ok(types.ref('Reloaded')), ...adminErrors(409) },
  },
  checkRoutes: {
    route: 'post /check',
    summary: 'Whether the store would refuse other routes',
    schema: CHECK,
    responses: { ...ok(CHECKED), ...adminErrors(503) },
  },
  getBackup: {
    route: 'get /backup',
    summary: 'A consistent copy of a SQLite store',
    schema: admin.PLAIN_GET,
    responses: {
      ...ok({ ...TEXT, format: 'binary' }, 'application/vnd.sqlite3'),
      ...adminErrors(409, 503),
    },
  },
}

const DATA_PORT = 'http://127.0.0.1:8080'
const ADMIN_PORT = 'http://127.0.0.1:9901'

const FOR_OPERATORS = 'With a POST below /_fencing/operator on the data port, operators can use'

const TAGS = [
  {
    name: 'leases',
    operations: LEASES,
    url: DATA_PORT,
    description: 'On the data port, with leases on. `leases.prefix` replaces /_fencing.',
  },
  {
    name: 'probes',
    operations: PROBES,
    url: ADMIN_PORT,
    description: 'On the admin port, for anyone.',
  },
  {
    name: 'queries',
    operations: QUERIES,
    url: ADMIN_PORT,
    description: `On the admin port, for the local machine. ${FOR_OPERATORS} each of these.`,
  },
  {
    name: 'commands',
    operations: COMMANDS,
    url: 'http://localhost',
    description: `On the Unix socket admin.sock in the data directory. ${FOR_OPERATORS} /release and /unblock, without \`by\`.`,
  },
]

function inputsOf({ route, schema }: Operation) {
  const { querystring, body } = schema ?? {}
  const inPath = [...route.matchAll(/\{(\w+)\}/g)].map(([, name]) => ({
    name,
    in: 'path',
    required: true,
    schema: TEXT,
  }))
  const inQuery = Object.entries(querystring?.properties ?? {}).map(([name, schema]) => ({
    name,
    in: 'query',
    required: querystring?.required.includes(name),
    schema,
  }))
  const parameters = [...inPath, ...inQuery, ...(schema === lease.ACQUIRE ? [PREFER] : [])]
  return {
    parameters: parameters.length > 0 ? parameters : undefined,
    requestBody: body && {
      required: body.required.length > 0,
      content: { 'application/json': { schema: body } },
    },
  }
}

export function openApiYaml(): string {
  const paths: Record<string, Record<string, object>> = {}
  for (const { name, operations, url } of TAGS) {
    for (const [operationId, operation] of Object.entries(operations)) {
      const { route, summary, security, responses } = operation
      const [method = '', path = ''] = route.split(' ')
      const item = (paths[path] ??= url === DATA_PORT ? {} : { servers: [{ url }] })
      item[method] = {
        operationId,
        summary,
        tags: [name],
        security,
        ...inputsOf(operation),
        responses,
      }
    }
  }
  const { version, license } = JSON.parse(readFileSync('package.json', 'utf8')) as Record<
    string,
    string
  >
  const document = {
    openapi: '3.1.0',
    info: {
      title: 'fencing-proxy lease and admin APIs',
      version,
      license: { name: license, identifier: license },
    },
    servers: [{ url: DATA_PORT }],
    security: [],
    tags: TAGS.map(({ name, description }) => ({ name, description })),
    paths,
    components: {
      securitySchemes: {
        key: { type: 'apiKey', in: 'header', name: 'Fencing-Key' },
        certificate: { type: 'mutualTLS' },
      },
      schemas: types.used,
    },
  }
  return `# Generated by \`npm run generate\`. Do not edit.\n${stringify(document, { aliasDuplicateObjects: false, lineWidth: 0, singleQuote: true })}`
}
