import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { parse, parseAllDocuments, stringify } from 'yaml'
import { CLI } from '../../../support/built.ts'
import { inject, INJECTOR, podOf } from '../../../support/kubernetes/samples.ts'
import { injectManifests } from '../../../support/kubernetes/texts.ts'

function output(text: string): string {
  const result = injectManifests(text, INJECTOR)
  assert.ok(result.kind === 'injected', JSON.stringify(result))
  return result.yaml
}

const annotations = { steering: 'named-port' }
const POD = podOf({ annotations })
const FENCED = inject(POD).pod
const objectsOf = (text: string) => parseAllDocuments(text).map((one) => one.toJS() as unknown)

test('whatever does not change stays as typed, also in a Pod that gets a sidecar', () => {
  const odd = 'x:   [node, ., e2, 1234567890123456789, 1.10, 0400, yes]  # note\n'
  const other = `# licence\n--- # first\nkind: Other\n${odd}---\n`
  const written = output(other + stringify(POD) + odd)
  assert.ok(written.startsWith(other) && written.endsWith(odd), written)
  assert.match(written, /name: fencing-proxy/)
})

test('JSON stays as typed, and keeps its numbers if it becomes YAML', () => {
  const numbers = '"x": [1234567890123456789, 1.0, "1.0"]'
  const other = `{"kind": "Other",\t${numbers}}\n`
  assert.equal(output(other), other)
  assert.match(output(stringify(POD, { collectionStyle: 'flow' })), /^---\n\{/)
  const written = output(other + JSON.stringify(POD).replace('"image"', `${numbers},$&`))
  assert.ok(written.startsWith(`---\n${other}---\n`))
  assert.match(written, /- 1234567890123456789\n +- 1\.0\n +- "1\.0"\n/)
  assert.equal(
    output('{"kind":"A"}{"kind":"\\ud83d\\ude00\\/"}'),
    '---\n{"kind":"A"}\n---\nkind: "😀/"\n',
  )
})

test('empty documents, directives and end markers are accepted', () => {
  const pod = stringify(POD)
  assert.deepEqual(objectsOf(output(`%YAML 1.1\n---\n${pod}...\n---\n---\n\ufeff${pod}---`)), [
    FENCED,
    FENCED,
  ])
})

test('labels may lack a value, and the items of a PodList their kind', () => {
  const pod = podOf({ annotations, metadata: { labels: { version: null } } })
  const list = {
    apiVersion: 'v1',
    kind: 'PodList',
    items: [{ metadata: pod.metadata, spec: pod.spec }],
  }
  assert.deepEqual(parse(output(stringify(list))), { ...list, items: [inject(pod).pod] })
})

test('a large List gives the same objects as a small one, in every style', () => {
  const filler = { kind: 'ConfigMap', data: { text: '- "}]\\\nitems:\n'.repeat(8000) } }
  const listOf = (pod: object) => ({ apiVersion: 'v1', items: [pod, filler, pod], kind: 'List' })
  const [list, aliasDuplicateObjects] = [listOf(POD), false]
  for (const text of [
    JSON.stringify(list),
    JSON.stringify(list, undefined, 4),
    stringify(list),
    stringify(list, { aliasDuplicateObjects }).replaceAll('\n', '\r\n'),
    stringify(list, { aliasDuplicateObjects, indentSeq: false }),
    stringify(list, {
      aliasDuplicateObjects,
      collectionStyle: 'flow',
      defaultStringType: 'QUOTE_DOUBLE',
      defaultKeyType: 'PLAIN',
    }),
  ]) {
    assert.deepEqual(parse(output(text)), listOf(FENCED))
  }
})

test('documents and items are not all in memory at once', () => {
  const object = `kind: Other\n  x: [${'1,'.repeat(500)}]\n`
  const input = `kind: List\nitems:\n${`- ${object}`.repeat(400)}${`---\n  ${object}`.repeat(400)}`
  const args = ['--max-old-space-size=48', CLI, 'inject', '-f', '-']
  assert.equal(
    execFileSync(process.execPath, args, { input, encoding: 'utf8', stdio: 'pipe' }),
    input,
  )
})

test('input past a limit is refused, with the limit and the line', () => {
  const doubled = Array.from({ length: 40 }, (_, i) => `- &a${i + 1} [*a${i}, *a${i}]\n`).join('')
  for (const [text, message] of [
    [`kind: A\n---\na: ${'x'.repeat(4_000_000)}`, /limit of 4 MB .* at line 3/],
    ['['.repeat(100_000), /limit of 200 levels/],
    [`${'{"a":'.repeat(300)}1${'}'.repeat(300)}`, /limit of 200 levels/],
    ['a: &a [*a]', /limit of 200 levels/],
    [`- &a0 x\n${doubled}`, /limit of 750000 values/],
    ['a: *b', /an alias has no anchor/],
    ['x\n---\n'.repeat(100), /the rest of the input was not read/],
  ] as const) {
    assert.match(JSON.stringify(injectManifests(text, INJECTOR)), message)
  }
})
