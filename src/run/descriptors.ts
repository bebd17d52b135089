/** Keeps keys that were given as descriptors from the command. */
import { closeSync } from 'node:fs'
import { isatty } from 'node:tty'
import { findDescriptor } from './proc.ts'
import type { RunFlags, RunSettings } from './settings.ts'

/**
 * Closes the descriptors of the keys that `settings` were read from, and returns those that the command gets.
 *
 * Leaving one out of the result is not enough. Node marks descriptors close-on-exec only up to the first gap after 15.
 */
export function withholdKeys(
  inherited: readonly number[],
  { keyFile, tlsKey, tlsCert, tlsCa }: RunFlags,
  { tls }: RunSettings,
): number[] {
  const files = [
    keyFile,
    tlsKey,
    // One PEM file can hold a certificate and its key.
    tls.cert?.includes('PRIVATE KEY') ? tlsCert : undefined,
    tls.ca?.includes('PRIVATE KEY') ? tlsCa : undefined,
  ]
  const keys = files.flatMap((file) => (file === undefined ? [] : (findDescriptor(file) ?? [])))
  // Node needs its standard streams.
  for (const fd of inherited) if (fd > 2 && keys.includes(fd)) closeSync(fd)
  // A terminal does not repeat what was typed.
  return [...new Set([0, 1, 2, ...inherited])].filter((fd) => !keys.includes(fd) || isatty(fd))
}
