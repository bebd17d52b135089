/** Writes the list of the public names that the releases have. Run it after adding a release. */
import { writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { formatNames, NAMES_FILE, namesOf, type Name } from '../compat/names.ts'
import { RELEASES, releasedCli } from '../support/releases.ts'

test(`write ${NAMES_FILE}`, async (t) => {
  const names: Name[] = []
  for (const release of RELEASES) names.push(...(await namesOf(t, await releasedCli(release))))
  writeFileSync(NAMES_FILE, formatNames(names))
})
