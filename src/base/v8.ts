/**
 * All tuning of V8, the JavaScript engine. It affects only speed and memory.
 *
 * Two options work only when Node starts, so they stand on its command line:
 *
 * - `--max-semi-space-size=4`, in the image and the systemd unit. V8 then collects garbage sooner.
 *   On Node 24, that saves 40 MB under load for 7 % more CPU time. Node 20 and 22 reject their code
 *   cache with it, and start more slowly.
 * - `--v8-pool-size=1`, in the image. Otherwise four compiler threads compete with the event loop
 *   for a sidecar's one core. On Node 24, it lowers the 99th percentile of takeovers after a pause
 *   by a third. With two cores, it gained nothing measurable on Node 20 or 24, so the systemd unit
 *   does not have it.
 *
 * When Node is idle after heavy load, V8's memory reducer can discard most of the write path's
 * optimized code, because no object of its shapes is left. On Node 24, the next 3,000 writes of an
 * owner then cost a third more CPU time, and takeovers a tenth more. `--no-memory-reducer` avoids
 * that, but saves less than a second of CPU time for about 20 MiB of idle memory, so we do not use
 * it.
 */
import { setFlagsFromString } from 'node:v8'

/**
 * Sets V8 flags. They affect the whole process, so only the commands that run a server call this,
 * and only once their threads have loaded. After a flag has changed, Node rejects the code cache of
 * its built-in modules, which would slow the start by a sixth on Node 24.
 */
export function tuneV8(): void {
  // When many requests wait at once, V8 concludes that their objects are long-lived, and from then
  // on allocates them in its old generation. That costs a third more CPU time. Measured on Node 20.
  setFlagsFromString('--no-allocation-site-pretenuring')
  // The Maglev compiler keeps another 30 MB under load. Measured on Node 24. Node 20 and 22 do not
  // have it. A user who has memory to spare can keep it with `node --maglev`.
  if (!process.execArgv.includes('--maglev')) setFlagsFromString('--no-maglev')
}

/**
 * With V8's default limits, the history's thread can use about 10 MB more. The benchmark's load is
 * too short to show that, on Node 20 and 24.
 */
export const HISTORY_THREAD_LIMITS = { maxYoungGenerationSizeMb: 2, maxOldGenerationSizeMb: 64 }
