import { resolve } from 'node:path'
import type { Place } from '../base/command.ts'

interface Flags {
  readonly config?: string | undefined
  readonly data?: string | undefined
}

/** The place that the flags of a command line name. */
export function placeOf({ config, data }: Flags): Place {
  const flags = [...flag('config', config), ...flag('data', data)]
  return { proxy: flags, store: flags }
}

function flag(name: string, path: string | undefined): string[] {
  return path === undefined ? [] : [`--${name}`, resolve(path)]
}
