/**
 * Reads use another connection than commits, so a wrong endpoint can lead them to another cluster.
 * Its leases and its sealing key would admit writes here. So each request outside a commit takes
 * effect only at a member that has the store's last acknowledged commit.
 *
 * etcd's cluster id is no proof: clusters with the same member URLs have the same id.
 */
import { StoreError, type Commit } from '../../core/store/store.ts'
import type { TxnResponse } from './etcd_pb.ts'
import type { Send, Txn } from './link.ts'
import { digits, type Keys } from './records.ts'
import { found, get, isAbove, text } from './txn.ts'

/** If `check` throws, the next request goes to another member. */
type SendChecked = (request: Txn, check?: (response: TxnResponse) => void) => Promise<TxnResponse>

/** Holds if the value of `key` is above `value`. */
interface Proof {
  readonly key: string
  readonly value: string
}

const LACKS_COMMIT =
  'etcd: a read has reached a member that lacks the last commit of this process. Check that all endpoints belong to one cluster'

export class ProvenRequests {
  /** Undefined before the first commit, and after a refused one. There is no proof then. */
  acknowledged: Pick<Commit, 'session' | 'number'> | undefined
  readonly #keys: Keys
  readonly #reads: SendChecked
  readonly #commits: Send

  constructor(keys: Keys, reads: SendChecked, commits: Send) {
    this.#keys = keys
    this.#reads = reads
    this.#commits = commits
  }

  async send(request: Txn): Promise<TxnResponse> {
    if (this.acknowledged === undefined) return this.#reads(request)
    const { session, number } = this.acknowledged
    const open = { key: this.#keys.sessions + session, value: digits(number) }
    const response = await this.#reads(withProof(request, open))
    if (takeProof(response, open)) return response

    // If the session has ended, the record of that is the proof. Only the member that gets the
    // commits can tell, because a cluster that was restored from a snapshot evicts the session too.
    const ended = { key: this.#keys.evicted + session, value: '' }
    const { responses } = await this.#commits({ success: [get(ended.key)] })
    const proof = found(responses[0]).length > 0 ? ended : open
    return this.#reads(withProof(request, proof), (second) => {
      if (!takeProof(second, proof)) throw new StoreError(LACKS_COMMIT)
    })
  }
}

function withProof({ compare = [], success = [], failure = [] }: Txn, { key, value }: Proof): Txn {
  return {
    compare: [...compare, isAbove(key, value)],
    success,
    // The last read tells a failed proof from a failed comparison of the request's own.
    failure: [...failure, get(key)],
  }
}

/** Removes what `withProof` has added to the response, and returns whether the proof holds. */
function takeProof({ succeeded, responses }: TxnResponse, { value }: Proof): boolean {
  if (succeeded) return true
  const [row] = found(responses.pop())
  return row !== undefined && text(row.value) > value
}
