/** The commands for manifests, with a string as their input and their output. */
import * as commands from '../../../src/cli/commands/inject-run.ts'
import * as audit from '../../../src/tools/kubernetes/audit/check.ts'
import type { Injector } from '../../../src/tools/kubernetes/inject/settings.ts'
import * as manifest from '../../../src/tools/kubernetes/manifest.ts'

export const inputOf = (text: string) => [{ name: 'standard input', bytes: Buffer.from(text) }]

export const joined = (outcome: commands.CommandResult) => ({
  ...outcome,
  output: [...outcome.output].join(''),
})

export const runInject = (text: string, flags: commands.InjectorFlags) =>
  joined(commands.runInject(inputOf(text), flags))

export const runInjectCheck = (text: string, flags: commands.CheckFlags) =>
  joined(commands.runInjectCheck(inputOf(text), flags))

export const checkManifests = (text: string, injector: Injector) =>
  audit.checkManifests(inputOf(text), injector)

export function injectManifests(text: string, injector: Injector) {
  const result = manifest.injectManifests(inputOf(text), injector)
  return result.kind === 'injected' ? { ...result, yaml: [...result.yaml].join('') } : result
}
