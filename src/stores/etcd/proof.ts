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

/** Sends a request once. If `check` throws, the next request goes to another member. */
type SendChecked = (request: Txn, check?: (response: TxnResponse) => void) => Promise<TxnResponse>

/** A member has the commit of `session` if the value of `key` is above `value`. */
interface Proof {
  readonly session: string
  readonly key: string
  readonly value: string
}

class UnprovenError extends StoreError {}

const LACKS_COMMIT =
  'etcd: a read has reached a member that lacks the last commit of this process. Check that all endpoints belong to one cluster'

export class ProvenRequests {
  readonly #keys: Keys
  readonly #reads: SendChecked
  readonly #commits: Send
  /** Undefined before the first commit, and after a refused one. */
  #proof: Proof | undefined

  constructor(keys: Keys, reads: SendChecked, commits: Send) {
    this.#keys = keys
    this.#reads = reads
    this.#commits = commits
  }

  committed({ session, number, evicts }: Commit): void {
    const open = { session, key: this.#keys.sessions + session, value: digits(number) }
    const hasEnded = evicts.some((evicted) => evicted.session === session)
    this.#proof = hasEnded ? this.#endOf(session) : open
  }

  refused(): void {
    this.#proof = undefined
  }

  /** Retries once, on the next member. The request must be idempotent. */
  async send(request: Txn): Promise<TxnResponse> {
    try {
      return await this.#sendOnce(request)
    } catch (error) {
      if (error instanceof UnprovenError) await this.#checkIfEnded()
      return this.#sendOnce(request)
    }
  }

  #sendOnce(request: Txn): Promise<TxnResponse> {
    if (this.#proof === undefined) return this.#reads(request)
    const { key, value } = this.#proof
    const { compare = [], success = [], failure = [] } = request
    const proven = {
      compare: [...compare, isAbove(key, value)],
      success,
      // The last read tells a failed proof from a failed comparison of the request's own.
      failure: [...failure, get(key)],
    }
    return this.#reads(proven, ({ succeeded, responses }) => {
      if (succeeded) return
      const [row] = found(responses.pop())
      if (row === undefined || text(row.value) <= value) throw new UnprovenError(LACKS_COMMIT)
    })
  }

  /**
   * If others have evicted the session, the record of that becomes the proof. Only the member that gets the
   * commits can tell, because a cluster that was restored from a snapshot evicts the session too.
   */
  async #checkIfEnded(): Promise<void> {
    const proof = this.#proof
    if (proof === undefined) return
    const end = this.#endOf(proof.session)
    const { responses } = await this.#commits({ success: [get(end.key)] })
    const hasEnded = found(responses[0]).length > 0
    if (hasEnded && this.#proof === proof) this.#proof = end
  }

  #endOf(session: string): Proof {
    return { session, key: this.#keys.evicted + session, value: '' }
  }
}
