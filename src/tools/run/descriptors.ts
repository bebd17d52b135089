/** Prevents the command from inheriting descriptors through which keys were passed to `run`. */
import { closeSync } from 'node:fs'
import { isatty } from 'node:tty'
import { findDescriptor } from './proc.ts'
import type { RunFlags, RunSettings } from './settings.ts'

/**
 * Closes the descriptors from which keys were read, and returns the descriptors that the command
 * inherits.
 *
 * Omitting a descriptor from the result is not enough. Node marks descriptors close-on-exec only up
 * to the first unused number above 15.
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
  // Descriptors 0 to 2 stay open, because Node needs its standard streams.
  for (const fd of inherited) if (fd > 2 && keys.includes(fd)) closeSync(fd)
  // The command may inherit a terminal, because a key that was typed there cannot be read again.
  return [...new Set([0, 1, 2, ...inherited])].filter((fd) => !keys.includes(fd) || isatty(fd))
}
