/** Runs the admin commands in this process, against a real proxy. */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { PassThrough } from 'node:stream'
import { Command } from 'commander'
import { addConsoleCommands } from '../../src/cli/commands/admin.ts'
import { until, type TestProxy } from '../support/harness.ts'

export interface Printed {
  output: string
  /** Standard error. */
  notes: string
  failure?: string
}

export async function runCommand(proxy: Pick<TestProxy, 'config'>, line: string): Promise<Printed> {
  // The socket opens a moment after the ports.
  await until(() => existsSync(path.join(proxy.config.data, 'admin.sock')))
  const program = new Command('fencing-proxy').exitOverride()
  const printed: Printed = { output: '', notes: '' }
  addConsoleCommands(program, {
    env: {},
    screen: { columns: undefined, colours: false },
    output: new PassThrough(),
    begin: () => undefined,
    onExit: () => undefined,
    print: async (text) => void (printed.output += text),
    note: (text) => void (printed.notes += `${text}\n`),
    fail: (_kind, message) => void (printed.failure = message),
  })
  await program.parseAsync([...line.split(' '), '--data', proxy.config.data], { from: 'user' })
  return printed
}
