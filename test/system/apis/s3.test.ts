import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { lackingTools, provide } from '../../support/tools.ts'
import { CLI } from '../../support/built.ts'
import { npmPackages } from '../../support/packages.ts'
import {
  checkReads,
  checkWrites,
  holding,
  READER,
  readSample,
  recipeFor,
  startFence,
  takeOver,
  type Api,
  type Calls,
  type Holder,
} from './fenced-api.ts'
import { importSource, type Methods } from './libraries.ts'
import { SECRET, startSeaweedFs } from './servers.ts'

type S3 = Methods<
  | 'createBucket'
  | 'deleteBucket'
  | 'putObject'
  | 'copyObject'
  | 'deleteObject'
  | 'deleteObjects'
  | 'putObjectTagging'
  | 'deleteObjectTagging'
  | 'createMultipartUpload'
  | 'uploadPart'
  | 'uploadPartCopy'
  | 'completeMultipartUpload'
  | 'abortMultipartUpload'
> &
  Methods<'getObject', { Body: Methods<'transformToString', string> }> &
  Methods<'getObjectTagging', { TagSet: unknown }> &
  Methods<'listObjectsV2', { Contents?: { Key: string; ETag: string }[] }> &
  Methods<'listMultipartUploads', { Uploads?: { Key: string; UploadId: string }[] }> &
  Methods<'listParts', { Parts?: unknown[] }> &
  Methods<'headObject'> & { middlewareStack: { add(middleware: unknown, options: unknown): void } }

interface Sdk {
  S3: new (options: unknown) => S3
  PutObjectCommand: new (input: unknown) => unknown
  Upload: new (options: unknown) => Methods<'done'>
  getSignedUrl: (client: S3, command: unknown) => Promise<string>
}

interface Recipe {
  connect: (holder: Holder) => S3
}

// The SDK must find neither the user's account nor an instance's metadata service.
for (const name of Object.keys(process.env))
  if (name.startsWith('AWS_')) Reflect.deleteProperty(process.env, name)
Object.assign(process.env, {
  AWS_ACCESS_KEY_ID: 'worker',
  AWS_SECRET_ACCESS_KEY: SECRET,
  AWS_REGION: 'us-east-1',
  AWS_CONFIG_FILE: '/dev/null',
  AWS_SHARED_CREDENTIALS_FILE: '/dev/null',
  AWS_EC2_METADATA_DISABLED: 'true',
})

const ODD_KEYS = [
  'Acme Inc./r.pdf',
  '#1.txt',
  'why?',
  'x//y',
  'x\\y',
  'a;b=c',
  '100%',
  'a%2Fb',
  'a+b &c',
  'ends.',
  'ends ',
  '.hidden',
  '...',
  'é/日本',
  'e\u0301',
  '[{"<^|>"}]',
]
const PART = Buffer.alloc(5 * 1024 * 1024, 'x')

const refusal = ({
  $response,
}: {
  $response?: { statusCode: number; headers: Record<string, string> }
}) => $response?.statusCode === 409 && $response.headers['fencing-result'] === 'stale'

test('the S3 recipe', { skip: lackingTools(() => provide('weed')) }, async (t) => {
  const upstream = await startSeaweedFs(t)
  const sample = readSample('s3')
  const fence = await startFence(t, upstream, sample)
  const sdk = await importSource<Sdk>(
    t,
    `export { S3, PutObjectCommand } from '@aws-sdk/client-s3'
     export { Upload } from '@aws-sdk/lib-storage'
     export { getSignedUrl } from '@aws-sdk/s3-request-presigner'`,
  )
  const direct = new sdk.S3({ endpoint: upstream, forcePathStyle: true })
  await direct.createBucket({ Bucket: 'reports' })
  const { connect } = await importSource<Recipe>(t, recipeFor(fence, 's3.mjs'))
  const report = { Bucket: 'reports', Key: '17/Acme Inc./r.pdf' }
  assert.equal(await download(direct, report), 'done')

  const folder: Api<S3> = {
    fence,
    connect,
    refusal,
    scopes: ['/reports/17'],
    state: () => contents(direct, 'reports'),
  }
  await checkReads(t, folder, /^"done"$|"ContentLength":4|r\.pdf/, {
    GetObject: (s3) => download(s3, report),
    HeadObject: (s3) => s3.headObject(report),
    ListObjectsV2: (s3) => s3.listObjectsV2({ Bucket: 'reports', Prefix: '17/Acme Inc./' }),
  })
  await checkWrites(t, folder, objectWrites(sdk, 'reports', '17/'))
  await checkWrites(
    t,
    { ...folder, scopes: ['/exports'], state: () => contents(direct, 'exports').catch(noBucket) },
    {
      CreateBucket: (s3) => s3.createBucket({ Bucket: 'exports' }),
      ...objectWrites(sdk, 'exports', ''),
      DeleteBucket: (s3) => s3.deleteBucket({ Bucket: 'exports' }),
    },
  )

  await t.test(
    'DeleteObjects deletes nothing if one of two folders is lost, or without a token',
    async () => {
      const kept = await takeOver(fence, '/reports/1')
      const lost = await takeOver(fence, '/reports/2')
      const Objects = [{ Key: '1/a' }, { Key: '2/a' }]
      for (const { Key } of Objects) await direct.putObject({ Bucket: 'reports', Key, Body: 'new' })
      const remove = (holder: Holder) =>
        connect(holder).deleteObjects({ Bucket: 'reports', Delete: { Objects } })
      const before = await folder.state()
      await assert.rejects(remove(holding(kept.owner, lost.stale)), refusal)
      await assert.rejects(remove(READER))
      assert.deepEqual(await folder.state(), before)
    },
  )

  await t.test('a retry of the SDK leaves the token unsigned', async () => {
    const s3 = connect((await takeOver(fence, '/reports/3')).owner)
    let attempts = 0
    const failOnce = (next: (args: unknown) => unknown) => (args: unknown) => {
      if (++attempts === 1) throw Object.assign(new Error('reset'), { code: 'ECONNRESET' })
      return next(args)
    }
    s3.middlewareStack.add(failOnce, { step: 'deserialize', priority: 'low' })
    await s3.putObject({ Bucket: 'reports', Key: '3/a', Body: 'a' })
    assert.equal(attempts, 2)
  })

  await t.test('a presigned URL works only for the owner', async () => {
    const { stale, owner } = await takeOver(fence, '/reports/4')
    const object = { Bucket: 'reports', Key: '4/#1.txt' }
    const signer = new sdk.S3({
      endpoint: fence.url,
      forcePathStyle: true,
      requestChecksumCalculation: 'WHEN_REQUIRED',
    })
    const url = await sdk.getSignedUrl(signer, new sdk.PutObjectCommand(object))
    assert.equal((await owner.fetch(url, { method: 'PUT', body: 'new' })).status, 200)
    assert.equal(
      (await fetch(url, { method: 'PUT', body: 'old', headers: stale.headers })).status,
      409,
    )
    assert.equal(await download(direct, object), 'new')
  })

  await t.test('run fences an unchanged SDK', async () => {
    const object = { Bucket: 'reports', Key: '5/#1.txt', Body: 'by run' }
    const source = `const { S3 } = require('@aws-sdk/client-s3')
      new S3({ endpoint: process.env.FENCING_URL, forcePathStyle: true }).putObject(${JSON.stringify(object)})`
    const args = [
      CLI,
      'run',
      '--url',
      fence.url,
      '--scope',
      '/reports/5',
      '--',
      process.execPath,
      '-e',
      source,
    ]
    await promisify(execFile)(process.execPath, args, { cwd: await npmPackages('apis') })
    assert.equal(await download(direct, object), 'by run')
  })

  await t.test('a signed token needs forwardToken: verbatim', async (t) => {
    const signing = recipeFor(fence, 's3.mjs').replace("'deserialize'", "'build'")
    await assert.rejects(importSource(t, signing), { name: 'SignatureDoesNotMatch' })
    await fence.program.reload({
      routes: sample.routes.map((route) => ({ ...route, forwardToken: 'verbatim' })),
    })
    const { connect } = await importSource<Recipe>(t, signing)
    // These writes also read with a signed token.
    await checkWrites(t, { ...folder, connect }, objectWrites(sdk, 'reports', '17/signed/'))
  })
})

function objectWrites({ Upload }: Sdk, Bucket: string, prefix: string): Calls<S3> {
  const at = (name: string) => ({ Bucket, Key: prefix + name })
  const CopySource = `${Bucket}/${prefix}a`
  const upload = async (s3: S3) => ({
    Bucket,
    ...(await s3.listMultipartUploads({ Bucket })).Uploads?.[0],
  })
  const putOdd = (name: string) => async (s3: S3) => {
    await s3.putObject({ ...at(name), Body: name })
    assert.equal(await download(s3, at(name)), name)
    await s3.copyObject({
      ...at('copy'),
      CopySource: `${Bucket}/${prefix}${encodeURIComponent(name)}`,
    })
    await s3.deleteObject(at(name))
  }
  return {
    ...Object.fromEntries(ODD_KEYS.map((name) => [`the key "${name}"`, putOdd(name)])),
    PutObject: (s3) => s3.putObject({ ...at('a'), Body: 'a' }),
    'PutObject of a stream': (s3) =>
      s3.putObject({ ...at('b'), Body: Readable.from([PART]), ContentLength: PART.length }),
    CopyObject: (s3) => s3.copyObject({ ...at('copy'), CopySource }),
    PutObjectTagging: (s3) =>
      s3.putObjectTagging({ ...at('a'), Tagging: { TagSet: [{ Key: 'k', Value: 'v' }] } }),
    DeleteObjectTagging: (s3) => s3.deleteObjectTagging(at('a')),
    CreateMultipartUpload: (s3) => s3.createMultipartUpload(at('#parts')),
    UploadPart: async (s3, reader) =>
      s3.uploadPart({ ...(await upload(reader)), PartNumber: 1, Body: PART }),
    UploadPartCopy: async (s3, reader) =>
      s3.uploadPartCopy({ ...(await upload(reader)), PartNumber: 2, CopySource }),
    async CompleteMultipartUpload(s3, reader) {
      const open = await upload(reader)
      const { Parts } = await reader.listParts(open)
      await s3.completeMultipartUpload({ ...open, MultipartUpload: { Parts } })
      assert.equal((await download(s3, at('#parts'))).slice(PART.length - 1), 'xa')
    },
    'a second CreateMultipartUpload': (s3) => s3.createMultipartUpload(at('#parts')),
    AbortMultipartUpload: async (s3, reader) => s3.abortMultipartUpload(await upload(reader)),
    "lib-storage's Upload": (client) =>
      new Upload({ client, params: { ...at('b'), Body: Buffer.concat([PART, PART]) } }).done(),
    DeleteObject: (s3) => s3.deleteObject(at('a')),
    DeleteObjects: (s3) =>
      s3.deleteObjects({ Bucket, Delete: { Objects: ['b', 'copy', '#parts'].map(at) } }),
  }
}

async function download(s3: S3, object: unknown): Promise<string> {
  return (await s3.getObject(object)).Body.transformToString()
}

/** A bucket's objects with their tags, and its open uploads with their parts. */
async function contents(s3: S3, Bucket: string): Promise<unknown> {
  const { Contents = [] } = await s3.listObjectsV2({ Bucket })
  const { Uploads = [] } = await s3.listMultipartUploads({ Bucket })
  return Promise.all([
    ...Contents.map(async ({ Key, ETag }) => [
      Key,
      ETag,
      (await s3.getObjectTagging({ Bucket, Key })).TagSet,
    ]),
    ...Uploads.map(async (upload) => [
      upload.Key,
      (await s3.listParts({ Bucket, ...upload })).Parts,
    ]),
  ])
}

function noBucket(error: unknown): void {
  assert.equal((error as Error).name, 'NoSuchBucket')
}
