/** Finds out from a proxy's responses whether it has the old settings or the new ones. */
import type { Proxy } from './deployment.ts'
import { NEW_HOST } from './settings.ts'
import { inTime, type Workers } from './workers.ts'

type Version = 'old' | 'new'

/** The violations of the rule that a reload changes all settings or none. */
export async function partialReload(workers: Workers, proxy: Proxy): Promise<string[]> {
  const hadReloaded = proxy.events('reloaded').length > 0
  // The reload may take effect between two requests, but no old setting may follow a new one.
  const seen = [...(await probe(workers, proxy.port)), ...(await probe(workers, proxy.port))]
  const settings = `the settings were: ${seen.join(', ')}`
  if (proxy.events('reload_failed').length > 0 && seen.includes('new'))
    return [`a failed reload has changed something, and ${settings}`]
  const isMixed = seen.slice(hadReloaded ? 0 : seen.indexOf('new')).includes('old')
  return isMixed && (hadReloaded || seen.includes('new'))
    ? [`a reload has changed only some settings, and ${settings}`]
    : []
}

/** One result for each changed setting. A request without a clear response gives none. */
async function probe(workers: Workers, port: number): Promise<Version[]> {
  const read = await inTime(workers.send(port, { path: '/' }))
  const unmatched = await inTime(workers.send(port, { method: 'PUT', path: '/unmatched' }))
  const large = await inTime(workers.send(port, { headers: { Padding: 'x'.repeat(10_000) } }))
  return [
    ...versionOf(read?.body === NEW_HOST, read?.status === 200),
    ...versionOf(unmatched?.status === 200, unmatched?.status === 403),
    ...versionOf(large?.status === 431, large?.status === 200),
  ]
}

function versionOf(isNew: boolean, isOld: boolean): Version[] {
  if (isNew) return ['new']
  return isOld ? ['old'] : []
}
