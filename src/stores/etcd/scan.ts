import { SCAN_PAGE } from '../../core/store/maintenance.ts'
import type { KeyValue } from './etcd_pb.ts'
import type { Send } from './link.ts'
import { endOf, found, range } from './txn.ts'

/**
 * Yields all keys that begin with `prefix`, in pages.
 *
 * etcd walks its index to the end of a range, whatever the limit, and writes wait meanwhile. So
 * each request covers only the keys that share their first `depth` bytes with the cursor. The range
 * widens until the page is full.
 */
export async function* scanKeys(send: Send, prefix: string): AsyncGenerator<KeyValue[]> {
  const minDepth = Buffer.byteLength(prefix)
  let cursor: Uint8Array = Buffer.from(prefix)
  let from = cursor
  let depth = minDepth
  let page: KeyValue[] = []
  while (depth >= minDepth) {
    const end = endOf(cursor.subarray(0, depth))
    const limit = BigInt(SCAN_PAGE - page.length)
    page.push(...found((await send({ success: [range(from, end, { limit })] })).responses[0]))
    const [middle, last] = [page[SCAN_PAGE / 2], page[SCAN_PAGE - 1]]
    if (middle === undefined || last === undefined) {
      from = end
      depth--
      continue
    }
    yield page
    page = []
    cursor = last.key
    from = Buffer.concat([cursor, Buffer.of(0)])
    depth = cursor.findIndex((byte, i) => byte !== middle.key[i]) + 1
  }
  if (page.length > 0) yield page
}
