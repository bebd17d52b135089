import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { Pod } from '../../../../src/tools/kubernetes/model/pod.ts'
import {
  APP,
  REAL_ENOUGH,
  containerOf,
  denial,
  inject,
  podOf,
  realPod,
  type Parts,
} from '../../../support/kubernetes/samples.ts'

/** Apps that listen on a Unix socket (`app-socket`). */

const SOCKET = '/run/jobs/api.sock'

function socketPod(parts: Parts = {}): Pod {
  return podOf({ ...parts, annotations: { 'app-socket': SOCKET, ...parts.annotations } })
}

/** The app's container with this mount of the volume `mine`. */
const mounting = (mount: object) => ({
  containers: [{ ...APP, volumeMounts: [{ name: 'mine', ...mount }] }],
})
const volumes = (mine: object) => ({
  volumes: [
    { name: 'data', persistentVolumeClaim: { claimName: 'x' } },
    { name: 'mine', ...mine },
  ],
})

/** What the proxy is told about its upstream, and its mount of that folder. */
function upstreamOf(pod: Pod) {
  const { args, volumeMounts } = containerOf(pod, 'fencing-proxy')
  const url = args?.[args.indexOf('--upstream') + 1]
  return { url, mount: volumeMounts?.find(({ mountPath }) => mountPath === '/run/app') }
}

describe('an app that listens on a socket', () => {
  test('shares the folder of the socket with the sidecar, which may not write to it', () => {
    const { pod } = inject(socketPod())
    assert.deepEqual(containerOf(pod, 'app').volumeMounts, [
      { name: 'fence-socket', mountPath: '/run/jobs' },
    ])
    assert.deepEqual(pod.spec.volumes?.at(-1), { name: 'fence-socket', emptyDir: {} })
    assert.deepEqual(upstreamOf(pod), {
      url: 'unix:/run/app/api.sock',
      mount: { name: 'fence-socket', mountPath: '/run/app', readOnly: true },
    })
  })

  test('leaves its port to the sidecar: Services, probes and a hostPort lead there by name and by number', () => {
    const app = {
      ...APP,
      ports: [{ name: 'http', containerPort: 8080, hostPort: 80 }],
      readinessProbe: { httpGet: { port: 'http' } },
      livenessProbe: { tcpSocket: { port: 8080 } },
    }
    const { pod } = inject(socketPod({ containers: [app] }))
    const mount = { name: 'fence-socket', mountPath: '/run/jobs' }
    assert.deepEqual(containerOf(pod, 'app'), { ...app, volumeMounts: [mount] })
    const { args, ports } = containerOf(pod, 'fencing-proxy')
    assert.equal(args?.[args.indexOf('--listen') + 1], '[::]:8080')
    // A second declaration of the port would cause a warning of the API server.
    assert.deepEqual(
      ports?.map(({ name }) => name),
      ['fence-admin'],
    )
  })

  test('may have a port without a name', () => {
    const containers = [{ ...APP, ports: [{ containerPort: 8080 }] }]
    const annotations = { 'app-port': '8080' }
    const { pod } = inject(socketPod({ containers, annotations }))
    assert.deepEqual(containerOf(pod, 'app').ports, [{ containerPort: 8080 }])
  })

  test('keeps its own mount of an emptyDir, wherever the socket lies in it', () => {
    const cases: [mount: object, url: string][] = [
      [{ mountPath: '/run/jobs' }, 'unix:/run/app/api.sock'],
      [{ mountPath: '/run/jobs/' }, 'unix:/run/app/api.sock'],
      [{ mountPath: '/run', subPath: 'a' }, 'unix:/run/app/jobs/api.sock'],
    ]
    for (const [mount, url] of cases) {
      const pod = socketPod({ ...mounting(mount), spec: volumes({ emptyDir: {} }) })
      const { pod: after } = inject(pod)
      const { volumeMounts } = containerOf(after, 'app')
      assert.deepEqual(volumeMounts, containerOf(pod, 'app').volumeMounts)
      assert.deepEqual(after.spec.volumes, pod.spec.volumes)
      assert.deepEqual(upstreamOf(after), {
        url,
        mount: { name: 'mine', ...mount, mountPath: '/run/app', readOnly: true },
      })
    }
  })

  test('gets a volume if it mounts only something beside or below the folder', () => {
    for (const mountPath of ['/run/jobs-2', '/run/jobs/secrets']) {
      const pod = socketPod({ ...mounting({ mountPath }), spec: volumes({ emptyDir: {} }) })
      const { volumeMounts } = containerOf(inject(pod).pod, 'app')
      assert.deepEqual(volumeMounts?.at(-1), { name: 'fence-socket', mountPath: '/run/jobs' })
    }
  })

  test('hears which mode its socket needs', () => {
    assert.equal(
      inject(socketPod()).warning,
      'port http of app is fenced; the app must give its socket the mode 0660, or the sidecar cannot open it',
    )
    const { warning } = inject(socketPod({ spec: { securityContext: null } }))
    assert.match(warning, /the mode 0666/, 'without an fsGroup the two have no group in common')
  })

  test('may have a native sidecar from 1.29 on, since the app’s container declares the port', () => {
    const pod = socketPod({ annotations: { 'native-sidecar': 'true' } })
    inject(pod, { kubernetesMinor: 29 })
    assert.match(denial(pod, { kubernetesMinor: 28 }), /needs Kubernetes 1\.29/)
  })
})

describe('an app with a socket is refused, with a remedy, for', () => {
  test('a folder that others can reach, or in which it cannot make a socket', () => {
    const cases: [mount: object, volume: object, reason: RegExp][] = [
      [{}, { hostPath: { path: '/run' } }, /only an emptyDir keeps.*; choose another folder/],
      [{}, { persistentVolumeClaim: { claimName: 'y' } }, /only an emptyDir keeps/],
      [{}, { configMap: { name: 'y' } }, /only an emptyDir keeps/],
      [{ readOnly: true }, { emptyDir: {} }, /mounts \/run\/jobs read-only.*; remove readOnly/],
      // The kubelet would not start the sidecar.
      [{ subPathExpr: '$(POD)' }, { emptyDir: {} }, /does not have its variables; use subPath/],
    ]
    for (const [mount, volume, reason] of cases) {
      const app = mounting({ mountPath: '/run/jobs', ...mount })
      assert.match(denial(socketPod({ ...app, spec: volumes(volume) })), reason)
    }
  })

  test('a volume of ours that is not what it should be', () => {
    const spec = {
      volumes: [
        ...volumes({}).volumes.slice(0, 1),
        { name: 'fence-socket', hostPath: { path: '/' } },
      ],
    }
    assert.match(denial(socketPod({ spec })), /another volume named fence-socket; rename it/)
  })

  test('a path that is too long for the kernel', () => {
    const path = `/run/${'x'.repeat(96)}`
    assert.match(
      denial(socketPod({ annotations: { 'app-socket': path } })),
      /at most 100 characters/,
    )
  })

  test('no port at all, or one that somebody else needs', () => {
    assert.match(
      denial(socketPod({ containers: [{ name: 'app', image: 'x' }] })),
      /add the port of the API/,
    )
    const second = { name: 'second', image: 'x', ports: [{ containerPort: 8080 }] }
    const annotations = { 'app-port': 'http' }
    assert.match(
      denial(socketPod({ containers: [APP, second], annotations })),
      /only one container can listen/,
    )
    const taken = socketPod({ annotations: { 'admin-port': '8080' } })
    assert.match(denial(taken), /already uses port 8080; choose another admin-port/)
  })
})

describe('injecting again', () => {
  const change = (pod: Pod, annotations: Record<string, string | undefined>) => {
    const changed = structuredClone(pod)
    const all = changed.metadata?.annotations ?? {}
    for (const [key, value] of Object.entries(annotations)) {
      if (value === undefined) Reflect.deleteProperty(all, `fencing-proxy.io/${key}`)
      else all[`fencing-proxy.io/${key}`] = value
    }
    return changed
  }

  test('changes nothing', () => {
    for (const file of [
      'replicaset-first',
      'replicaset-reinvoked',
      'statefulset-first',
      'job-first',
    ]) {
      const { pod } = inject(realPod(file, { ...REAL_ENOUGH, 'app-socket': SOCKET }))
      assert.equal(upstreamOf(pod).url, 'unix:/run/app/api.sock')
      assert.deepEqual(inject(pod).patch, [], file)
    }
  })

  test('follows an app that moves from its port to a socket, and back', () => {
    const onPort = inject(podOf()).pod
    const onSocket = inject(change(onPort, { 'app-socket': SOCKET })).pod
    assert.deepEqual(containerOf(onSocket, 'app').ports, APP.ports)
    const back = inject(change(onSocket, { 'app-socket': undefined })).pod
    assert.deepEqual(containerOf(back, 'fencing-proxy'), containerOf(onPort, 'fencing-proxy'))
    assert.deepEqual(containerOf(back, 'app').ports, containerOf(onPort, 'app').ports)
  })
})
