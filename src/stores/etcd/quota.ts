/**
 * Reads how much of its space quota etcd has used. Before 3.6, only its metrics report the quota.
 */
import http from 'node:http'
import https from 'node:https'
import type { ConnectionOptions } from 'node:tls'
import { ignoreStoreError, type Usage } from '../../core/store/store.ts'
import { readAccess, type EtcdSettings } from './access.ts'

const TIMEOUT_MS = 2_000
const MAX_LENGTH = 4_000_000

/**
 * Returns the usage of the fullest member, because that member's alarm stops writes on all members.
 * Returns undefined if no member reports its usage.
 */
export async function readUsage(settings: EtcdSettings): Promise<Usage | undefined> {
  // Ignore unusable settings here, because commits report them.
  const access = await readAccess(settings).catch(ignoreStoreError)
  if (access === undefined) return undefined
  const { endpoints, tls } = access
  const results = await Promise.allSettled(endpoints.map((endpoint) => usageAt(endpoint, tls)))
  return results
    .flatMap((result) => (result.status === 'fulfilled' ? (result.value ?? []) : []))
    .sort((a, b) => b.bytes / b.quotaBytes - a.bytes / a.quotaBytes)[0]
}

async function usageAt(endpoint: string, tls: ConnectionOptions): Promise<Usage | undefined> {
  const url = new URL('/metrics', endpoint)
  const options = { ...tls, agent: false, signal: AbortSignal.timeout(TIMEOUT_MS) }
  const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
    const { get } = url.protocol === 'https:' ? https : http
    get(url, options, resolve).on('error', reject)
  })
  let metrics = ''
  for await (const chunk of response.setEncoding('utf8')) {
    metrics += String(chunk)
    if (metrics.length > MAX_LENGTH) break
  }
  const valueOf = (name: string) => Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(metrics)?.[1])
  const bytes = valueOf('etcd_mvcc_db_total_size_in_bytes')
  const quotaBytes = valueOf('etcd_server_quota_backend_bytes')
  return bytes >= 0 && quotaBytes > 0 ? { bytes, quotaBytes } : undefined
}
