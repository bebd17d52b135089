/** What `inject` and `inject check` make of a Pod in a mesh. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { at } from '../../../support/kubernetes/objects.ts'
import { containerOf, denial, inject, parsePod } from '../../../support/kubernetes/samples.ts'
import { runInject } from '../../../support/kubernetes/texts.ts'
import { istio, linkerd } from '../inject/injectors.ts'
import {
  API,
  assertApproved,
  assertFound,
  assertNotChecked,
  deployment,
  FLAGS,
  NAMED,
  outputOf,
  policy,
  refusalOf,
  SQLITE,
  template,
  textOf,
  type Json,
} from './workloads.ts'

const SKIPPED = 'config.linkerd.io/skip-inbound-ports'
const MESHED = { 'linkerd.io/inject': 'enabled' }

function podWith(annotations: Json, steering: Record<string, string> = NAMED, spec: Json = {}) {
  const pod = parsePod(template({ ...SQLITE, ...steering }, spec))
  Object.assign(pod.metadata?.annotations ?? {}, annotations)
  return pod
}

function running({ metadata, spec }: ReturnType<typeof podWith>): Json {
  return { kind: 'Pod', metadata: { ...metadata, name: 'books', uid: '1' }, spec }
}

describe('with Linkerd', () => {
  test("inject keeps the app's unfenced port out of the mesh, and no port of the fence", () => {
    for (const [steering, skipped] of [
      [NAMED, '9000,15081'],
      [{ 'port-variable': 'PORT' }, '15082,15081'],
      [{ 'app-socket': '/run/app/api.sock' }, '15081'],
      [{ steering: 'redirect' }, '15081'],
    ] as const) {
      const [written] = outputOf(deployment(podWith(MESHED, steering)))
      const { metadata } = parsePod(at(written, 'spec.template'))
      assert.equal(metadata?.annotations?.[SKIPPED], skipped)
    }
  })

  test('the advised policy keeps port 4143 open, and is approved', () => {
    const api = deployment(podWith(MESHED))
    const advice = /keep open 15080, 15081, 4143 and/
    assert.match(runInject(textOf([api]), FLAGS).messages.join(), advice)
    assertFound(advice, api)
    assertFound(/^cut-off: .* add "- port: 4143"/, api, policy(15080, 15081))
    assertApproved(api, policy(15080, 15081, 4143))
    assertApproved(...outputOf(api, policy(15080, 15081, 4143)))
  })

  test('port 4143 opens each port of the app that is in the mesh', () => {
    const open = policy(15080, 4143)
    const pod = linkerd(inject(podWith({})).pod)
    assertFound(/^open-app-port: .* add 9000 to .*skip-inbound-ports\n$/, running(pod), open)
    assertApproved(running(inject(pod).pod), open)

    const ports = [...API.ports, { name: 'https', containerPort: 8443 }]
    const second = (more: Json) =>
      deployment(podWith({ ...MESHED, ...more }, NAMED, { containers: [{ ...API, ports }] }))
    assertFound(/^second-port: .* add 8443 to /, second({}), open)
    assertApproved(second({ [SKIPPED]: '8000-8500' }), open)
  })

  test('a policy with port 4143 is enough evidence of the mesh, unless the webhook will see the Pod', () => {
    const objects = [deployment(podWith({})), policy(15080, 4143)]
    assertApproved(...objects)
    assertFound(/^open-app-port: .* add 9000 to /, ...outputOf(...objects))
  })
})

describe("with Linkerd's default inbound policy", () => {
  const POLICY = 'config.linkerd.io/default-inbound-policy'
  const DENYING = { ...MESHED, [POLICY]: 'deny' }

  test("a Pod is refused until it lists the app's port, which would lose that policy", () => {
    for (const [steering, port, entry] of [
      [NAMED, 9000, 15080],
      [{ steering: 'none' }, 9000, 15080],
      [{ 'port-variable': 'PORT' }, 15082, 9000],
    ] as const) {
      const reason = new RegExp(
        `close port ${port} with a NetworkPolicy, and keep open ${entry}, 15081, 4143 .* then add ${port} to ${SKIPPED}`,
      )
      const pod = podWith({ ...DENYING, [SKIPPED]: '9100' }, steering)
      assert.match(refusalOf(deployment(pod)), reason)
      assertFound(reason, deployment(pod))
      assert.match(denial(pod, { isReinvoked: true }), reason)

      const listed = podWith({ ...DENYING, [SKIPPED]: `9100,${port}` }, steering)
      const output = outputOf(deployment(listed), policy(entry, 15081, 4143))
      assertApproved(...output)
      assert.deepEqual(outputOf(...output), output)
      inject(linkerd(inject(listed, { isReinvoked: true }).pod), { isReinvoked: true })
    }
  })

  test('a Pod is refused under every restrictive policy, also if it only observes', () => {
    for (const name of ['all-authenticated', 'cluster-authenticated', 'cluster-unauthenticated']) {
      const pod = podWith({ ...MESHED, [POLICY]: name }, { ...NAMED, observe: 'true' })
      assert.match(denial(pod), new RegExp(`policy "${name}"`))
    }
  })

  test("the webhook refuses a Pod to which Linkerd has copied its namespace's policy", () => {
    const pod = linkerd(inject(podWith({}), { isReinvoked: true }).pod)
    Object.assign(pod.metadata?.annotations ?? {}, { [POLICY]: 'deny' })
    assert.match(denial(pod, { isReinvoked: true }), /policy "deny"/)
  })

  test("a Pod is refused under the cluster's policy, which only the variable of Linkerd's proxy shows", () => {
    const name = 'LINKERD2_PROXY_INBOUND_DEFAULT_POLICY'
    const webhook = { isReinvoked: true }
    for (const native of [false, true]) {
      const under = (value: string, annotations: Json = {}) => {
        const pod = linkerd(inject(podWith(MESHED), webhook).pod, native)
        containerOf(pod, 'linkerd-proxy').env = [{ name, value }]
        Object.assign(pod.metadata?.annotations ?? {}, annotations)
        return pod
      }
      assert.match(denial(under('deny'), webhook), /policy "deny"/)
      assert.match(refusalOf(deployment(under('deny'))), /policy "deny"/)
      assert.match(denial(under('deny', { [POLICY]: 'audit' }), webhook), /policy "deny"/)
      assert.match(denial(under('audit', DENYING), webhook), /policy "deny"/)
      inject(under('all-unauthenticated'), webhook)
      inject(under('deny', { [SKIPPED]: '9000' }), webhook)
    }
  })

  test('a Pod is accepted if it is not meshed, or its app has no open port', () => {
    inject(podWith({ [POLICY]: 'deny' }))
    for (const steering of [{ steering: 'redirect' }, { 'app-socket': '/run/app/api.sock' }]) {
      assert.doesNotMatch(inject(podWith(DENYING, steering)).warning, /Linkerd/)
    }
  })

  test("a Pod that shows no restrictive policy is warned that none covers the app's port", () => {
    for (const name of [undefined, '', 'all-unauthenticated', 'audit']) {
      const pod = podWith(name === undefined ? MESHED : { ...MESHED, [POLICY]: name })
      assert.match(inject(pod).warning, /Linkerd's policies do not cover port 9000/)
    }
    assert.doesNotMatch(inject(podWith({})).warning, /Linkerd/)
  })
})

test("a policy that allows the tunnel of Istio's ambient mode does not close the app's port", () => {
  const api = (steering: Record<string, string>) => deployment(podWith({}, steering))
  assertNotChecked(/port 15008, .* the app's port 9000/, api(NAMED), policy(15080, 15008))
  assertApproved(api({ 'app-socket': '/run/app/api.sock' }), policy(9000, 15008))
})

describe('the redirect of --redirect-image', () => {
  const redirect = { steering: 'redirect' }
  const redirectImage = 'iptables:1'

  test('is refused by inject if the template asks for a mesh', () => {
    for (const asking of [
      MESHED,
      { 'sidecar.istio.io/inject': 'true' },
      { 'kuma.io/sidecar-injection': 'enabled' },
      { 'consul.hashicorp.com/connect-inject': 'true' },
    ]) {
      const text = textOf([deployment(podWith(asking, redirect))])
      const { code, messages } = runInject(text, { ...FLAGS, redirectImage })
      assert.equal(code, 1)
      assert.match(messages.join(), /all meshed traffic bypasses the fence/)
      assert.equal(runInject(text, FLAGS).code, 0)
    }
  })

  test('is a finding in a running Pod of a mesh', () => {
    const { pod } = inject(podWith({}, redirect), { redirectImage })
    assertApproved(running(pod))
    assertFound(/all meshed traffic bypasses the fence/, running(istio(pod)))
  })
})
