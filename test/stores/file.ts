import { afterEach } from 'node:test'
import type { Opener } from '../../src/stores/sqlite/file.ts'
import { SqliteStore } from '../../src/stores/sqlite/sqlite.ts'
import { QUIET, Replica } from '../support/stores/session.ts'

/** An SQLite store that this process has opened, with its session. */
export class OpenFile extends Replica {
  readonly created: boolean
  readonly backup: (path: string) => Promise<void>
  /** What earlier runs told that have left something behind. */
  earlier: readonly string[] = []

  constructor(store: SqliteStore) {
    super(store)
    this.created = store.created
    this.backup = (path) => store.backup(path)
  }

  /** Earlier runs have left something behind. */
  get leftBehind(): boolean {
    return this.earlier.length > 0
  }

  async evictEarlier(): Promise<void> {
    await this.commit({ evicts: (await this.commit()).sessions })
  }

  /** Without `clean`, it ends as a crash would. */
  async close(clean: boolean): Promise<void> {
    if (clean) await this.end()
    await this.store.close()
  }
}

interface Options {
  readonly create?: boolean
  readonly events?: typeof QUIET
  readonly about?: string
  readonly opener?: Opener
}

/** Opens SQLite stores in this process. What a failed test leaves open is closed after it. */
export function storesHere() {
  const opened: OpenFile[] = []
  afterEach(async () => {
    await Promise.all(opened.splice(0).map(({ store }) => store.close()))
  })
  return async (
    path: string,
    { create = true, events = QUIET, about = 'about', opener = 'command' }: Options = {},
  ): Promise<OpenFile> => {
    const file = new OpenFile(await SqliteStore.open({ path, create, opener }, events))
    opened.push(file)
    file.earlier = (await file.commit({ opens: about })).sessions.map((session) => session.about)
    return file
  }
}
