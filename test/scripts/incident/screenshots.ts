/** Makes the pictures of the README: `node build/test/scripts/incident/screenshots.js`. */
import { startBrowser } from '../../system/page/browser.ts'
import { startIncident } from './incident.ts'

const ends: (() => unknown)[] = []
try {
  const { adminUrl } = await startIncident(
    { after: (end) => ends.push(end) },
    { settle: '30s', responseTimeout: '10m' },
  )
  const browser = await startBrowser()
  ends.push(() => browser.close())
  const page = await browser.newPage({ viewport: { width: 1200, height: 876 } })
  await page.goto(`${adminUrl}#/jobs/17`)
  // By then the timeline shows how long the new owner waits.
  await page.getByText(/has had no response for (1[4-9]|2\d) s/).waitFor({ timeout: 60_000 })
  for (const colorScheme of ['light', 'dark'] as const) {
    await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' })
    await page.screenshot({ path: `docs/images/page-${colorScheme}.png` })
  }
} finally {
  for (const end of ends.reverse()) await end()
}
