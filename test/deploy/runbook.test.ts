import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { parse } from 'yaml'

const page = readFileSync('docs/runbook.md', 'utf8')
const { groups } = parse(readFileSync('deploy/monitoring/alerts.yaml', 'utf8')) as {
  groups: {
    rules: { alert: string; annotations: { runbook_url: string; description: string } }[]
  }[]
}

test('each alert has a heading in the runbook, and a link to it', () => {
  const alerts = groups.flatMap(({ rules }) => rules)
  const headings = [...page.matchAll(/^## (FencingProxy.*)$/gm)].map(([, heading]) => heading)
  assert.deepEqual(
    headings,
    alerts.map(({ alert }) => alert),
  )
  for (const { alert, annotations } of alerts) {
    assert.equal(annotations.runbook_url, `docs/runbook.md#${alert.toLowerCase()}`)
  }
})

test('the alert for stale writes names a lock service that counts from 1 again', () => {
  const rule = groups
    .flatMap(({ rules }) => rules)
    .find(({ alert }) => alert.endsWith('StaleWrites'))
  assert.match(rule?.annotations.description ?? '', /"fencing-proxy status".* count from 1 again/)
})
