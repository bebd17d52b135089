/**
 * Reads use another connection than commits, so a wrong endpoint can lead them to another cluster.
 * Its leases and its sealing key would admit writes here. So each request also reads the session of
 * the store's last acknowledged commit, in the same snapshot.
 *
 * etcd's cluster id is no proof: clusters with the same member URLs have the same id.
 */
import { StoreError, type Commit } from '../../core/store/store.ts'
import type { TxnResponse } from './etcd_pb.ts'
import type { Txn } from './link.ts'
import { numberIn, type Keys } from './records.ts'
import { found, get, text } from './txn.ts'

export type Acknowledged = Pick<Commit, 'session' | 'number'>

const LACKS_COMMIT =
  'etcd: a read has reached a member that lacks the last commit of this process. Check that all endpoints belong to one cluster'

/** Appends the reads that `takeProof` needs. */
export function withProof(request: Txn, keys: Keys, { session }: Acknowledged): Txn {
  const { compare, success = [], failure = [] } = request
  const proof = [get(keys.sessions + session), get(keys.evicted + session)]
  return {
    ...(compare && { compare }),
    success: [...success, ...proof],
    failure: [...failure, ...proof],
  }
}

/**
 * Removes those reads from the response. Throws a `StoreError` unless the member has the commit, or
 * knows that its session has ended since.
 */
export function takeProof({ responses }: TxnResponse, { number }: Acknowledged): void {
  const [session, eviction] = responses.splice(-2).map((response) => found(response)[0])
  const hasCommit = session !== undefined && numberIn(text(session.value)) >= number
  if (!hasCommit && eviction === undefined) throw new StoreError(LACKS_COMMIT)
}
