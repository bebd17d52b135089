/** Manifests of one API, `books`, and what `inject` and `inject check` say about them. */
import assert from 'node:assert/strict'
import { parseAllDocuments } from 'yaml'
import { prefixed, type Annotations } from '../../../support/kubernetes/samples.ts'
import { runInject, runInjectCheck } from '../../../support/kubernetes/texts.ts'

export type Json = Record<string, unknown>

export const FLAGS = { image: 'fencing-proxy:1', kubernetesVersion: '1.33' }

const LABELS = { app: 'books' }

export const API = { name: 'api', image: 'books:1', ports: [{ name: 'http', containerPort: 9000 }] }

export const NAMED = { steering: 'named-port' }
export const SQLITE = { 'store-claim': 'marks' }
export const POSTGRES = {
  store: 'postgres',
  'store-name': 'books',
  'store-secret': 'db',
  settle: '30s',
}

/** A Pod template. With annotations, it asks for a fence. */
export function template(annotations: Annotations | undefined, spec: Json = {}): Json {
  const all = annotations && prefixed({ inject: 'true', scope: '/books/{id}', ...annotations })
  return {
    metadata: { labels: LABELS, annotations: all },
    spec: { securityContext: { fsGroup: 1 }, containers: [API], ...spec },
  }
}

export function object(kind: string, spec: Json, apiVersion?: string): Json {
  return { apiVersion, kind, metadata: { name: 'books' }, spec }
}

export function deployment(pod: Json, spec: Json = {}): Json {
  return object('Deployment', { strategy: { type: 'Recreate' }, template: pod, ...spec })
}

export function service(targetPort: string | number, name?: string): Json {
  return object('Service', { selector: LABELS, ports: [{ name, port: 80, targetPort }] })
}

export function policy(...numbers: number[]): Json {
  const ingress = [{ ports: numbers.map((port) => ({ port })) }]
  return object('NetworkPolicy', { podSelector: { matchLabels: LABELS }, ingress })
}

export function configMap(name: string, data: Record<string, string>): Json {
  return { kind: 'ConfigMap', metadata: { name }, data }
}

export function within(namespace: string, one: Json): Json {
  return { ...one, metadata: { ...(one['metadata'] as Json), namespace } }
}

export const textOf = (objects: readonly Json[]) =>
  objects.map((one) => JSON.stringify(one)).join('\n---\n')

const CALM = /no way around|nothing here asks/

/** Asserts that even a strict audit approves. */
export function assertApproved(...objects: Json[]): void {
  const { code, output, messages } = runInjectCheck(textOf(objects), { ...FLAGS, strict: true })
  assert.deepEqual({ code, output }, { code: 0, output: '' })
  assert.match(messages.join('\n'), /^.*no way around the fence was found(\nnot judged: .*)*$/)
}

/** Asserts that the audit fails, also if it is not strict. */
export function assertFound(finding: RegExp, ...objects: Json[]): void {
  const { code, output } = runInjectCheck(textOf(objects), FLAGS)
  assert.match(output, finding)
  assert.equal(code, 1)
}

/** Why `inject` writes nothing. */
export function refusalOf(...objects: Json[]): string {
  const { code, output, messages } = runInject(textOf(objects), FLAGS)
  assert.deepEqual({ code, output }, { code: 1, output: '' })
  return messages.join('\n')
}

/** The output of `inject`, which must accept the objects. */
export function outputOf(...objects: Json[]): Json[] {
  const { code, output, messages } = runInject(textOf(objects), FLAGS)
  assert.equal(code, 0, messages.join('\n'))
  return parseAllDocuments(output).map((document) => document.toJS() as Json)
}

/** Asserts that both commands warn, that neither approves, and that only a strict audit fails. */
export function assertNotChecked(doubt: RegExp, ...objects: Json[]): void {
  const text = textOf(objects)
  const lenient = runInjectCheck(text, FLAGS)
  assert.deepEqual([lenient.code, lenient.output], [0, ''])
  assert.doesNotMatch(lenient.messages.join('\n'), CALM)
  const injected = runInject(text, FLAGS)
  assert.equal(injected.code, 0, injected.messages.join('\n'))
  for (const { messages } of [lenient, injected]) {
    const doubts = messages.filter((line) => line.includes(': not checked: '))
    assert.match(doubts.join('\n'), doubt)
  }
  const strict = runInjectCheck(text, { ...FLAGS, strict: true })
  assert.equal(strict.code, 1)
  assert.match(strict.output, /^(not-checked: .*\n)+$/)
}
