/** The policies decide whether a port of the Pod is a way around the fence. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runInject, runInjectCheck } from '../../../support/kubernetes/texts.ts'
import {
  API,
  assertApproved,
  assertFound,
  assertNotChecked,
  deployment,
  FLAGS,
  NAMED,
  object,
  policy,
  service,
  SQLITE,
  template,
  textOf,
  type Json,
} from './workloads.ts'

function withPort(name: string, containerPort: number, ...others: Json[]): Json {
  const api = { ...API, ports: [...API.ports, { name, containerPort }] }
  return deployment(
    template({ ...NAMED, ...SQLITE, 'app-port': 'http' }, { containers: [api, ...others] }),
  )
}

test('a policy that closes the port of the app ends the finding about a headless Service', () => {
  const pods = object('StatefulSet', { template: template({ ...SQLITE, 'port-variable': 'PORT' }) })
  const headless = object('Service', { ...(service('http')['spec'] as Json), clusterIP: 'None' })
  assertFound(/^headless-service/m, pods, headless)
  assertFound(/^headless-service/m, pods, headless, policy(9000, 15082))
  assertApproved(pods, headless, policy(9000))
})

test('a second port of the app is judged by the policy, even if no Service has it', () => {
  const objects = [withPort('https', 8443), service('http')]
  assertFound(/^second-port: .*close port 8443 with a NetworkPolicy/m, ...objects)
  assertFound(/^second-port: .*close port 8443 there/m, ...objects, policy(15080, 8443))
  assertApproved(...objects, policy(15080))
})

test('the advice names the port to close, and only those of the fence to keep open', () => {
  const objects = [withPort('agents', 50000), service('http')]
  assertFound(
    /close port 9000 .* keep open 15080, 15081 and any other port that does not lead to the API$/m,
    ...objects,
  )
  assertApproved(...objects, policy(15080, 15081, 50000))
})

test('a closed port leaves no doubt', () => {
  const other = { name: 'other', image: 'other:1', ports: [{ containerPort: 7000 }] }
  const pods = withPort('agents', 50000, other)
  for (const port of [7000, 7001]) {
    assertNotChecked(/container/, pods, service(port), policy(15080, port))
    assertApproved(pods, service(port), policy(15080))
  }
})

for (const name of ['secure', 'https-internal']) {
  test(`an open port of the app named ${name} is not approved`, () => {
    const objects = [withPort(name, 8443), service('http')]
    assertFound(/^second-port: .*close port 8443/m, ...objects, policy(15080, 8443))
    assertApproved(...objects, policy(15080))
  })
}

test('an open web port of an unknown container is a doubt, even if no Service has it', () => {
  const nginx = { name: 'nginx', image: 'nginx', ports: [{ name: 'https', containerPort: 8443 }] }
  const objects = [withPort('agents', 50000, nginx), service('http')]
  assertFound(/keep open 15080, 15081 and any other/, ...objects)
  assertNotChecked(/clients reach container nginx/, ...objects, policy(15080, 8443))
  assertApproved(...objects, policy(15080))
})

test('the advice ends the finding about a port that does not serve the API', () => {
  const others = [service('http'), policy(15080, 3000)]
  assertFound(/^second-port: .*a name .* such as ui$/m, withPort('web-ui', 3000), ...others)
  assertApproved(withPort('ui', 3000), ...others)
})

/** The lines that follow an approval. */
function unjudged(...objects: Json[]): readonly string[] {
  assertApproved(...objects)
  return runInjectCheck(textOf(objects), FLAGS).messages.slice(1)
}

test('the verdict lists the open ports of the app that it has not judged', () => {
  const pods = withPort('grpc', 9090)
  const listed = [
    'not judged: open port 9090 (grpc) of Deployment books; close any that accepts writes to the same data',
  ]
  assert.deepEqual(unjudged(pods, service('grpc'), service(9090), policy(15080, 9090)), listed)
  assert.deepEqual(unjudged(pods, policy(15080, 9090)), listed)
  assert.deepEqual(unjudged(pods, service('grpc'), policy(15080, 15081)), [])
})

test('an incomplete audit also lists the ports that it has not judged', () => {
  const other = { name: 'other', image: 'other:1', ports: [{ containerPort: 7000 }] }
  const objects = [withPort('grpc', 9090, other), service(7000), policy(15080, 7000, 9090)]
  assertNotChecked(/container/, ...objects)
  const { messages } = runInjectCheck(textOf(objects), FLAGS)
  assert.match(messages.join('\n'), /^not judged: open port 9090 \(grpc\)/m)
})

test('the verdict lists a port that only a Service specifies', () => {
  const objects = [withPort('metrics', 9100), service(7000), policy(15080, 9100, 7000)]
  assert.match(
    unjudged(...objects).join(),
    /open ports 7000, 9100 \(metrics\) of Deployment books;/,
  )
})

for (const steering of [
  { steering: 'redirect' },
  { 'app-socket': '/run/app/api.sock' },
  { 'port-variable': 'PORT' },
]) {
  test(`with ${JSON.stringify(steering)}, the verdict lists only the app's further TCP port`, () => {
    const udp = { name: 'dns', containerPort: 5353, protocol: 'UDP' }
    const api = { ...API, ports: [...API.ports, { name: 'grpc', containerPort: 9090 }, udp] }
    const mesh = { name: 'istio-proxy', image: 'proxyv2', ports: [{ containerPort: 15090 }] }
    const pods = deployment(template({ ...steering, ...SQLITE }, { containers: [api, mesh] }))
    const open = policy(9000, 9090, 5353, 15080, 15081, 15090)
    assert.match(
      unjudged(pods, service('http'), open).join(),
      /^not judged: open port 9090 \(grpc\) of [^:]*$/,
    )
  })
}

test('inject says that clients of a headless Service are cut off if a policy closes their port', () => {
  const headless = object('Service', {
    selector: { app: 'books' },
    clusterIP: 'None',
    ports: [{ port: 9000 }],
  })
  const told = (annotations: Record<string, string>, ...policies: Json[]) => {
    const objects = [deployment(template({ ...annotations, ...SQLITE })), headless, ...policies]
    const { code, messages } = runInject(textOf(objects), FLAGS)
    return `${code} ${messages.filter((line) => line.includes('headless')).join()}`
  }
  const cutOff =
    /^0 .* port 9000 of the Pod itself, which a NetworkPolicy closes: they are cut off until they connect to port 15080$/
  assert.match(told(NAMED, policy(9000)), cutOff)
  assert.match(told(NAMED, policy(15080)), cutOff)
  assert.match(told(NAMED), /^1 .* bypassing the fence; replace steering/)
  assert.match(told(NAMED, policy(9000, 15080)), /^1 .* bypassing the fence; replace steering/)
  assert.match(told({}, policy(9000)), /^1 .* cut off .*; add fencing-proxy.io\/port-variable/)
})
