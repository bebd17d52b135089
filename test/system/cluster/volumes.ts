import assert from 'node:assert/strict'
import { chmod, chown, mkdir, writeFile } from 'node:fs/promises'
import path from 'node:path'
import type { IPod } from 'kubernetes-models/v1/Pod'
import type { IVolume } from 'kubernetes-models/v1/Volume'
import type { IVolumeProjection } from 'kubernetes-models/v1/VolumeProjection'
import type { Api } from './api.ts'

/** The data of a Secret or ConfigMap. */
type Data = Readonly<Record<string, string>>

/** Reads the data of a Secret or a ConfigMap. */
export async function readData(
  api: Api,
  namespace: string,
  kind: 'secrets' | 'configmaps',
  name: string,
): Promise<Data> {
  const { status, body } = await api.ask('GET', `/api/v1/namespaces/${namespace}/${kind}/${name}`)
  assert.equal(status, 200, body.message)
  const data = Object.entries((body['data'] ?? {}) as Data)
  if (kind === 'configmaps') return Object.fromEntries(data)
  return Object.fromEntries(data.map(([key, value]) => [key, Buffer.from(value, 'base64').toString()])) // prettier-ignore
}

/** Makes a folder for each volume of a Pod, with the rights that a kubelet gives it. Returns them by name. */
export async function makeVolumes(
  api: Api,
  namespace: string,
  folder: string,
  { spec }: IPod,
): Promise<Map<string, string>> {
  const group = spec?.securityContext?.fsGroup
  const places = new Map<string, string>()
  for (const volume of spec?.volumes ?? []) {
    const place = path.join(folder, volume.name)
    places.set(volume.name, place)
    await mkdir(place, { recursive: true })
    const files = await filesOf(api, namespace, volume)
    if (files === undefined) {
      await chmod(place, 0o777)
      if (group !== undefined) await chown(place, 0, group)
      continue
    }
    for (const { name, text, mode } of files) {
      const file = path.join(place, name)
      await mkdir(path.dirname(file), { recursive: true })
      await writeFile(file, text)
      // With an fsGroup, the files belong to it, and it may read them.
      if (group !== undefined) await chown(file, 0, group)
      await chmod(file, group === undefined ? mode : mode | 0o440)
    }
  }
  return places
}

interface File {
  readonly name: string
  readonly text: string
  readonly mode: number
}

/** Undefined for an empty volume, to which containers write. */
async function filesOf(api: Api, namespace: string, volume: IVolume): Promise<File[] | undefined> {
  const { emptyDir, secret, configMap, projected } = volume
  if (emptyDir) return undefined
  const mode = (secret ?? configMap ?? projected)?.defaultMode ?? 0o644
  const { items, secretName = '' } = secret ?? {}
  const sources: readonly IVolumeProjection[] = projected?.sources ?? [
    ...(secret ? [{ secret: { name: secretName, ...(items && { items }) } }] : []),
    ...(configMap ? [{ configMap }] : []),
  ]
  const files: File[] = []
  for (const { secret, configMap, serviceAccountToken, downwardAPI } of sources) {
    if (serviceAccountToken) files.push({ name: serviceAccountToken.path, text: 'a token', mode })
    for (const { path, fieldRef } of downwardAPI?.items ?? []) {
      assert.equal(fieldRef?.fieldPath, 'metadata.namespace', 'this kubelet knows no other field')
      files.push({ name: path, text: namespace, mode })
    }
    for (const [kind, source] of [
      ['secrets', secret],
      ['configmaps', configMap],
    ] as const) {
      if (source === undefined) continue
      const data = await readData(api, namespace, kind, source.name ?? '')
      const items = source.items ?? Object.keys(data).map((key) => ({ key, path: key }))
      for (const item of items) {
        const text = data[item.key]
        assert.ok(text !== undefined, `${source.name} has no ${item.key}`)
        files.push({ name: item.path, text, mode }) // prettier-ignore
      }
    }
  }
  assert.ok(secret ?? configMap ?? projected, `this kubelet does not know the volume ${volume.name}`) // prettier-ignore
  return files
}
