import assert from 'node:assert/strict'
import { test } from 'node:test'
import { inject, podOf } from '../../support/kubernetes/samples.ts'
import { runInject, runInjectCheck } from '../../support/kubernetes/texts.ts'

const FLAGS = { image: 'example/fencing-proxy:2' }

test('output of kubectl or the API server that has no objects is an error', () => {
  for (const [text, message] of [
    ['{"kind": "Status", "status": "Failure", "message": "forbidden"}', /failure: "forbidden"/],
    ['NAME  READY\nweb   1/1\n', /-o yaml or -o json/],
  ] as const) {
    const { code, messages } = runInjectCheck(text, FLAGS)
    assert.equal(code, 2)
    assert.match(messages.join(), message)
  }
})

test('a list in an annotation may have brackets and quotes', () => {
  const specOf = (scope: string) => inject(podOf({ annotations: { scope } })).pod.spec
  assert.deepEqual(specOf('["/a/{a}", "/b/{b}"]'), specOf('/a/{a},/b/{b}'))
})

test('an invalid object is reported with its line', () => {
  const { messages } = runInject('kind: A\n---\nkind: B\nmetadata: { labels: { v: 1 } }\n', FLAGS)
  assert.match(messages.join(), /labels\.v: .*\(from line 3\)/)
})

test('a request for a fence inside an unknown kind is reported', () => {
  const pod = podOf()
  for (const fields of [{ objects: [pod] }, { template: pod }, { spec: { worker: pod } }]) {
    const text = JSON.stringify({ kind: 'Template', ...fields })
    assert.match(runInject(text, FLAGS).messages.join(), /not fenced/)
    assert.match(runInjectCheck(text, FLAGS).messages.join(), /not checked/)
  }
})

test('an error in a pasted manifest names its cause', () => {
  assert.match(runInject('```yaml\nkind: A\n```\n', FLAGS).messages.join(), /code fence at line 1/)
  assert.match(runInject('kind:\u00a0A\nb: c\n', FLAGS).messages.join(), /no-break space/)
})
