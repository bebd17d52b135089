import { accessSync, constants } from 'node:fs'

/**
 * What a test drives is not there: the reason to skip it, with the way to install it, or false. CI
 * installs everything, so that nothing is skipped unnoticed there.
 *
 * @throws under CI=true where something is missing.
 */
export function lacking(files: readonly string[], packages: string): string | false {
  const missing = files.filter((file) => !isReadable(file))
  return skipReason(
    missing.length > 0 && `${missing.join(' and ')} not found: apt-get install ${packages}`,
  )
}

/**
 * Returns the reason to skip a test that this machine cannot run.
 *
 * @throws under CI=true, unless `reason` is false. Always outside the system tier, so that a test in the wrong tier
 * also fails on a machine that has everything.
 */
export function skipReason(reason: string | false): string | false {
  if (process.env['TEST_TIER'] === 'node')
    throw new Error('A test that needs more than Node belongs in test/system/.')
  if (reason !== false && process.env['CI'] === 'true') throw new Error(reason)
  return reason
}

function isReadable(file: string): boolean {
  try {
    accessSync(file, constants.R_OK)
    return true
  } catch {
    return false
  }
}
