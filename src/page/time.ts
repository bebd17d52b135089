/** Formats local times. */

/** `03:16` */
export const minute = formatter({ hour: '2-digit', minute: '2-digit' })

/** `03:16:10` */
export const second = formatter({ timeStyle: 'medium' })

/** `17 Dec` */
export const day = formatter({ day: 'numeric', month: 'short' })

/** Leaves out the day if it is today. */
export function dayAndTime(at: number, now: number): string {
  return day(at) === day(now) ? second(at) : `${day(at)} ${second(at)}`
}

function formatter(options: Intl.DateTimeFormatOptions): (at: number | Date) => string {
  const format = new Intl.DateTimeFormat('en-GB', options)
  return (at) => format.format(at)
}
