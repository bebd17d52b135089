import assert from 'node:assert/strict'
import { read, samplesOf } from '../../support/docs/pages.ts'
import type { Workload } from './workload.ts'

/** Runs a command as recovery.md shows, and resolves with its output. */
export function runCommand({ cluster, namespace }: Workload, command: string): Promise<string> {
  const sample = new Map(samplesOf(read('docs/operate/recovery.md'))).get('kubernetes')
  const line = (sample ?? assert.fail('no sample')).replace('NAMESPACE', namespace)
  return cluster.shell(line.replace(/store resume .*/, command))
}
