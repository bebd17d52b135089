import { useLayoutEffect, useState } from 'preact/hooks'
import type { Range } from './range.ts'

/** What a timeline shows at one moment. */
export interface View extends Range {
  readonly now: number
}

const GLIDE_MS = 1_000
const still = matchMedia('(prefers-reduced-motion: reduce)')

/**
 * Animates to a new view in one second, about the polling interval. Skips the animation if it would
 * be invisible, or if the user prefers reduced motion.
 */
export function useGlide(target: View, width: number): View {
  const [view, setView] = useState(target)
  const { from, to, now } = target
  useLayoutEffect(() => {
    const steps = [view.from - from, view.to - to, view.now - now]
    const pixels = steps.map((ms) => Math.abs(ms / (to - from)) * width)
    if (still.matches || document.hidden || Math.max(...pixels) < 2) {
      setView({ from, to, now })
      return
    }
    const start = performance.now()
    const between = (a: number, b: number, part: number) => a + (b - a) * part
    let frame = requestAnimationFrame(function step(time) {
      const part = Math.min(1, Math.max(0, (time - start) / GLIDE_MS))
      setView({
        from: between(view.from, from, part),
        to: between(view.to, to, part),
        now: between(view.now, now, part),
      })
      if (part < 1) frame = requestAnimationFrame(step)
    })
    return () => cancelAnimationFrame(frame)
  }, [from, to, now, width])
  return view
}
