/**
 * All tuning of V8, the JavaScript engine. It affects only speed and memory.
 *
 * Two options work only when Node starts, so they stand on its command line:
 *
 * - `--max-semi-space-size=4`, in the image and the systemd unit. V8 collects garbage sooner, which saves 16 MB under
 *   load for 4 % more CPU time. Measured on Node 20. Before Node 24, it also slows the start: see `tuneV8`.
 * - `--v8-pool-size=1`, in the image. Otherwise four compiler threads compete with the event loop for a sidecar's one
 *   core. After a pause, it lowers the 99th percentile of takeovers by a third. Measured on Node 24. With a second
 *   core it gained nothing, so the systemd unit does not have it.
 *
 * When Node has been idle after heavy load, a garbage collection discards most of the write path's optimized code,
 * because no object of its shapes is left. For some seconds, writes then cost a tenth more CPU time. Three remedies
 * were measured on Node 24, and are not used. The objects of a real write would keep its credentials and body in
 * memory. Empty objects of the same classes gained nothing, because Node adds properties to the real ones.
 * `--no-memory-reducer` costs 20 MB in every idle process.
 */
import { setFlagsFromString } from 'node:v8'

/**
 * Only the command `serve` calls this, because flags affect the whole process. It does so after its start. A flag
 * that differs from its default makes Node reject the code cache of each built-in module that it loads from then on.
 */
export function tuneV8(): void {
  // When many requests wait at once, V8 takes their objects for long-lived, and from then on allocates them in its
  // old generation. That costs a third more CPU time. Measured on Node 20.
  setFlagsFromString('--no-allocation-site-pretenuring')
  // The Maglev compiler keeps another 30 MB under load. Measured on Node 24. Node 20 and 22 do not use it.
  if (!process.execArgv.includes('--maglev')) setFlagsFromString('--no-maglev')
}

/** With V8's default limits, the history's thread would use about 10 MB more. Measured on Node 20. */
export const HISTORY_THREAD_LIMITS = { maxYoungGenerationSizeMb: 2, maxOldGenerationSizeMb: 64 }
