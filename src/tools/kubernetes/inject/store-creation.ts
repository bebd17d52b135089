/** Warns about a sidecar's `createUntil` that does not count yet. Pure. */
import { isDistant } from '../../../config/store-creation.ts'
import type { SidecarSettings } from './sidecar-settings.ts'

export function distantTimeWarnings(settings: SidecarSettings | undefined, now: number): string[] {
  const time = settings?.text('store.createUntil')
  if (time === undefined || !isDistant(time, now)) return []
  return [
    `the store may be created only in the 24 hours before ${time}: not now, but a lost one then, and stale writes would pass; set store-create-until or store.createUntil to a time within 24 hours, or remove it`,
  ]
}
