/** Follows the first step of "From 1.0.2" in the upgrade guide, for a Pod that `inject` left unfenced. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import path from 'node:path'
import { CLI } from '../../support/built.ts'
import { captures, read } from '../../support/docs/pages.ts'
import { temporaryFolder, type Lifetime } from '../../support/harness.ts'
import { releasedCli } from '../../support/releases.ts'
import { DATABASE, type Cluster } from './cluster.ts'
import { runCommand } from './run-command.ts'
import { withStaleWorker } from './stale-worker.ts'
import { testWith } from './suite.ts'
import { eventually } from './waiting.ts'
import { deploy, newJob, sampleText, type Workload } from './workload.ts'

const [INJECT = ''] = captures(read('docs/reference/manifests.md'), /^(fencing-proxy inject .*)$/gm)
const [CHECK = ''] = captures(read('docs/deploy/kubernetes.md'), /^(kubectl .* inject check .*)$/gm)

/** The last value's second line is indented too little, as by Helm. 1.0.2 writes the sidecar into that value. */
const MANIFEST = sampleText('annotated-deployment.yaml', {
  'replicas: 3': 'replicas: 1',
  // The other cases have used the name `jobs-api`.
  'store-name: jobs-api': 'store-name: jobs-upgraded',
  'env: [{ name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }]': '',
  'readinessProbe:\n            httpGet: { path: /health, port: http }': `env:
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - name: NOTE
              value: 'a word in ''quotes''
  then: more'`,
})

export function testUpgrade(cluster: () => Promise<Cluster>): void {
  const withoutInjector = async (t: Lifetime) => {
    const workload = await deploy(t, await cluster(), [])
    await workload.cluster.kubectl(
      'delete',
      'mutatingwebhookconfiguration,validatingwebhookconfiguration,validatingadmissionpolicybinding',
      'fencing-proxy-injector',
    )
    return workload
  }

  testWith(
    withoutInjector,
    'no stale write passes after an unfenced Pod gets its sidecar',
    async (workload, t) => {
      const { check, inject } = await openTerminal(t, workload)
      const secret = `--from-literal=uri=${DATABASE.uri}`
      await workload.kubectl('create', 'secret', 'generic', 'jobs-db-app', secret)
      await inject(await releasedCli('61ef261a'), MANIFEST)
      await workload.rollOut(1)
      const [client, job] = [await workload.client(), newJob()]
      // The Pod has no readiness probe.
      await eventually(async () => (await client.send({})).outcome === '200', 'the API listens')
      for (const token of [42, 41])
        assert.equal((await client.write({ job, token })).outcome, '200')

      await assert.rejects(check(), { code: 1, stdout: /missing-sidecar/ })
      await inject(CLI, MANIFEST.replace('replicas: 1', 'replicas: 0'))
      await eventually(async () => (await workload.pods()).length === 0, 'the Pod is gone')
      await withStaleWorker(client, job, async () => {
        assert.match(
          await runCommand(workload, 'store resume --generation 1'),
          /below 1 are refused/,
        )
        await inject(CLI, MANIFEST)
        await workload.rollOut(1)
      })
      await assert.doesNotReject(check())
    },
  )
}

/** Runs the manual's lines in the workload's namespace. */
async function openTerminal(t: Lifetime, { cluster, namespace }: Workload) {
  const folder = await temporaryFolder(t)
  const type = (cli: string, line: string) =>
    cluster.shell(
      `cd '${folder}' && ${line.replace('fencing-proxy inject', `node '${cli}' inject`)}`,
    )
  return {
    check: () => type(CLI, CHECK.replace(' -A ', ` -n ${namespace} `)),
    async inject(cli: string, manifest: string): Promise<void> {
      await writeFile(path.join(folder, 'deployment.yaml'), manifest)
      // With a classic sidecar, kubectl refuses the output of 1.0.2.
      const line = INJECT.replace(' | ', ` --kubernetes-version 1.${cluster.minor} | `)
      await type(cli, `${line.replace('registry.example.com/', '')} -n ${namespace}`)
    },
  }
}
