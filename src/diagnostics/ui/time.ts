/** Formats local times. */

const MINUTE = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit' })
const SECOND = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' })
const DAY = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' })

/** `03:16` */
export function minute(at: number | Date): string {
  return MINUTE.format(at)
}

/** `03:16:10` */
export function second(at: number | Date): string {
  return SECOND.format(at)
}

/** `17 Dec` */
export function day(at: number | Date): string {
  return DAY.format(at)
}
