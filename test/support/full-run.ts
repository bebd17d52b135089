/** What only `npm run test:full` runs, because it would make CI too slow. */
import { LAST_RELEASE, lackingHistory, type Release } from './releases.ts'

export const IS_FULL_RUN = process.env['TEST_FULL'] === 'true'

/** The reason to skip a long round, or false. */
export const LONG_ROUND = !IS_FULL_RUN && 'a long round, which npm run test:full runs'

/** The releases that have introduced a stored format, and the last one. Only a full run builds those between. */
const IN_EVERY_RUN: readonly Release[] = ['05c7c57', '70fe8ff', '9f8180e', LAST_RELEASE]

export function isInThisRun(release: Release): boolean {
  return IS_FULL_RUN || IN_EVERY_RUN.includes(release)
}

/** The reason to skip a test that needs this release, or false. */
export function lackingRelease(release: Release): string | false {
  if (!isInThisRun(release)) return `it needs ${release}, which only npm run test:full builds`
  return lackingHistory()
}

/** The releases for which a test repeats: all in a full run, and otherwise the first and the last that this run builds. */
export function releasesToTest(releases: readonly Release[]): Release[] {
  const built = releases.filter(isInThisRun)
  return built.filter((_, i) => IS_FULL_RUN || i === 0 || i === built.length - 1)
}
