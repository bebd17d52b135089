import assert from 'node:assert/strict'
import { captures, read } from '../../support/docs/pages.ts'
import type { Workload } from './workload.ts'

/** Runs a command as recovery.md shows, and resolves with its output. */
export function runCommand({ cluster, namespace }: Workload, command: string): Promise<string> {
  const [sample] = captures(read('docs/operate/recovery.md'), /`(sh \S+run-command\.sh [^`]+)`/g)
  const line = (sample ?? assert.fail('no sample')).replace('NAMESPACE', namespace)
  return cluster.shell(line.replace('COMMAND', () => command))
}
