import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Ajv } from 'ajv'
import { MAX_BODY as MAX_ADMIN_BODY, MAX_QUERIES } from '../../src/admin/routes.ts'
import { LIST } from '../../src/admin/schemas.ts'
import { MAX_DURATION_MS } from '../../src/base/duration.ts'
import { MAX_FILE_BYTES } from '../../src/base/regular-file.ts'
import { MAX_PART } from '../../src/model/token.ts'
import { FIRST_SESSION_MS } from '../../src/core/fence/replica/first-session.ts'
import { CONNECT_WITHIN_MS } from '../../src/tools/run/claim.ts'
import { MAX_KEPT_BYTES, RESEND_WITHIN_MS } from '../../src/tools/run/resend.ts'
import { MAX_HEADER_BYTES } from '../../src/tools/run/messages.ts'
import { MAX_KEY_FILE_BYTES } from '../../src/tools/run/settings.ts'
import { MAX_BYTES as MAX_LEASE_RESPONSE } from '../../src/client/body.ts'
import { totalFileBytes } from '../../src/config/buffer.ts'
import { loadConfig } from '../../src/config/config.ts'
import { MAX_SEGMENTS } from '../../src/config/pattern.ts'
import { MAX_ROUTES } from '../../src/config/routes.ts'
import * as yaml from '../../src/config/yaml.ts'
import { MAX_NAME } from '../../src/http/client.ts'
import { MAX_HEADERS } from '../../src/http/framing.ts'
import { MAX_PATH } from '../../src/http/net/sockets.ts'
import { MAX_SCOPES } from '../../src/http/scope-header.ts'
import { socketPath, storeName } from '../../src/tools/kubernetes/inject/annotation-values.ts'
import * as manifest from '../../src/tools/kubernetes/text/limits.ts'
import { BODY_LIMIT } from '../../src/tools/kubernetes/webhook.ts'
import { MAX_BODY as MAX_LEASE_BODY } from '../../src/core/lease/routes.ts'
import { ACQUIRE } from '../../src/core/lease/schemas.ts'
import { MAX_PIPELINED } from '../../src/core/proxy/connection.ts'
import { MAX_ID_LENGTH } from '../../src/core/proxy/request.ts'
import { CONNECT_TIMEOUT_MS } from '../../src/core/proxy/upstream/connect.ts'
import { MAX_HEAD_BYTES } from '../../src/core/proxy/upstream/http1/parser.ts'
import * as spool from '../../src/core/proxy/upstream/spool.ts'
import { RESERVED_BYTES } from '../../src/core/proxy/upstream/spool-space.ts'
import * as api from '../../src/tools/openapi/limits.ts'
import { MAX_SCOPE_BYTES } from '../../src/core/routing/scope.ts'
import { MAX_KEY_LENGTH } from '../../src/server/client-keys.ts'
import { read } from '../support/docs/pages.ts'

const flags = { upstream: 'http://app', scope: ['/{a}'], leases: true }
const load = (settings: object) =>
  loadConfig({ file: 'f', text: JSON.stringify(settings), env: {}, flags })
const loads = (settings: object) => load(settings).ok

const ajv = new Ajv({ strict: false })
const fits = (schema: object, value: object) => ajv.validate(schema, value)
const text = (length: number) => 'a'.repeat(length)
const acquires = (key: string, length: number) =>
  fits(ACQUIRE.body, { scope: '/a', [key]: text(length) })

/** Finds a limit that is part of a schema. `from` is accepted. */
function highest(accepts: (n: number) => boolean, from = 1): number {
  let [found, step] = [from, 1]
  while (accepts(found + step)) step *= 2
  for (; step >= 1; step /= 2) if (accepts(found + step)) found += step
  return found
}

const UNITS: Record<string, number> = {
  KB: 1e3,
  MB: 1e6,
  GB: 1e9,
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  seconds: 1000,
  hours: 3_600_000,
}

function numbersIn(cell: string): (number | bigint)[] {
  return Array.from(cell.matchAll(/(?<!\S)(\d[\d,]*) ?(\w*)/g), ([, digits = '', unit = '']) => {
    const value = BigInt(digits.replaceAll(',', '')) * BigInt(UNITS[unit] ?? 1)
    return value > Number.MAX_SAFE_INTEGER ? value : Number(value)
  })
}

test('every number in the table of limits is that of the code', () => {
  const loaded = load({})
  assert.ok(loaded.ok)
  const defaults = loaded.config
  const documented = Array.from(
    read('docs/reference/limits.md').matchAll(/^\| ([^|]+) \| ([^|]*\d[^|]*) \|/gm),
    ([, subject = '', limit = '']) => [subject, numbersIn(limit)],
  )
  assert.deepEqual(Object.fromEntries(documented), {
    Scope: [MAX_SCOPE_BYTES],
    'Scopes in one write': [MAX_SCOPES],
    'Each part of a token': [MAX_PART],
    'Request target and headers': [
      defaults.maxHeaderBytes,
      highest((n) => loads({ maxHeaderSize: n }), 1000),
    ],
    'Number of request headers': [MAX_HEADERS],
    '`buffer`': [highest((buffer) => loads({ fence: { buffer } }))],
    'Body of a fenced write': [defaults.fence.bufferBytes],
    'Memory of all buffered bodies, with what waits for the disk': [spool.MAX_MEMORY_BYTES],
    'Files of buffered bodies': [totalFileBytes(1), totalFileBytes(1e10) / 1e10],
    'Disk space that these files leave free': [RESERVED_BYTES],
    'Pipelined requests waiting on a connection': [MAX_PIPELINED],
    '`X-Request-Id`': [MAX_ID_LENGTH],
    'Time to connect to the upstream': [CONNECT_TIMEOUT_MS],
    'Response headers, response trailers': [MAX_HEAD_BYTES],
    Holder: [highest((n) => acquires('holder', n))],
    'Body of a lease request': [MAX_LEASE_BODY],
    'A lease response in the JavaScript client': [MAX_LEASE_RESPONSE],
    "Wait of writes and lease requests for a starting replica's session": [FIRST_SESSION_MS],
    'Headers at the URL of `run`': [MAX_HEADER_BYTES],
    'Wait of `run --token` for a connection to the proxy': [RESEND_WITHIN_MS, CONNECT_WITHIN_MS],
    'Key file of `run`': [MAX_KEY_FILE_BYTES],
    'A request that `run` sends again during a stop': [RESEND_WITHIN_MS, MAX_KEPT_BYTES],
    'Body of an admin request': [MAX_ADMIN_BODY],
    'Scopes or history entries in a response': [
      highest((limit) => fits(LIST.querystring, { limit })),
    ],
    'Concurrent queries on the admin port': [MAX_QUERIES],
    "A certificate's identity": [MAX_NAME],
    'History retention': [highest((n) => loads({ history: { keep: `${n}d` } }))],
    'Configuration, certificate or key file': [MAX_FILE_BYTES],
    Routes: [MAX_ROUTES],
    'Segments of a pattern': [MAX_SEGMENTS],
    'Configuration syntax': [yaml.MAX_TOKENS, yaml.MAX_DEPTH, yaml.MAX_KEYS],
    'Timeouts and TTLs': [MAX_DURATION_MS],
    'Counts, such as `maxWaiting`': [highest((maxWaiting) => loads({ fence: { maxWaiting } }))],
    'Path of a Unix socket in `listen` or `upstream`': [MAX_PATH],
    'Name of a client': [
      highest((n) => loads({ clients: [{ name: text(n), keyFile: 'k', scopes: '/' }] })),
    ],
    'Key of a client': [MAX_KEY_LENGTH],
    'File of an API description': [api.MAX_BYTES],
    'Description in JSON': [api.MAX_TOKENS.json],
    'Description in YAML': [api.MAX_TOKENS.yaml, api.MAX_DEPTH],
    'Parameters of all operations': [api.MAX_PARAMETERS],
    'Base paths of a server': [api.MAX_BASES],
    'All manifests of a command': [manifest.MAX_INPUT_BYTES],
    'Kubernetes object in JSON': [manifest.MAX_OBJECT_BYTES],
    'Kubernetes object in YAML': [manifest.MAX_YAML_BYTES, manifest.MAX_TOKENS],
    'Nesting of a Kubernetes object': [manifest.MAX_DEPTH],
    'A List whose aliases refer to other items': [manifest.MAX_ALIASED_LIST_BYTES],
    'Request to the webhook': [BODY_LIMIT],
    '`store-name`': [storeName.maxLength],
    '`app-socket`': [socketPath.maxLength],
  })
})
