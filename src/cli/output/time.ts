/** Relative times. Pure. */
import { parseDays, parseDuration } from '../../base/duration.ts'
import { duration } from '../../admin/diagnosis/words.ts'

export function ago(at: string | undefined, now: number): string {
  return at === undefined ? '' : `${duration(now - Date.parse(at))} ago`
}

export function ahead(at: string | null | undefined, now: number): string {
  return at == null ? '' : `in ${duration(Date.parse(at) - now)}`
}

/** Milliseconds in `30s`, `10m`, `2h` or `3d`. */
export function parseSpan(text: string): number | undefined {
  return parseDuration(text) ?? parseDays(text)
}
