import type { Token } from '../../../base/token.ts'
import type { ImportedKey } from '../../../core/store/store.ts'
import type { Send } from '../../etcd/link.ts'
import { digits, tokenIn, type Keys } from '../../etcd/records.ts'
import { getAll, put, rowsBelow } from '../../etcd/txn.ts'

/**
 * Caches the etcd keys under `imported/`, so that checking a wrong seal needs no request. Only the
 * migration of a merged SQLite store adds keys there.
 */
export class ImportedKeys {
  readonly #send: Send
  readonly #folder: string
  #byScope = new Map<string, ImportedKey>()

  constructor(send: Send, keys: Keys) {
    this.#send = send
    this.#folder = keys.imported
  }

  keyOf(scope: string, token: Token): Buffer | undefined {
    const row = this.#byScope.get(scope)
    return row?.token === token ? row.key : undefined
  }

  async add(keys: readonly ImportedKey[]): Promise<void> {
    const success = keys.map(({ scope, token, key }) =>
      put(this.#folder + scope, `${digits(token)} ${key.toString('hex')}`),
    )
    await this.#send({ success })
  }

  async refresh(): Promise<void> {
    const { responses } = await this.#send({ success: [getAll(this.#folder)] })
    this.#byScope = new Map(
      rowsBelow(this.#folder, responses[0]).map(([scope, value]) => {
        const key = Buffer.from(value.slice(value.indexOf(' ') + 1), 'hex')
        return [scope, { scope, token: tokenIn(value), key }]
      }),
    )
  }
}
