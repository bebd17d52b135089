import { afterEach } from 'node:test'
import { SqliteEngine } from '../../src/store/sqlite/sqlite.ts'
import { QUIET, Replica } from './session.ts'

/** An SQLite store that this process has opened, with its session. */
export class OpenFile extends Replica {
  readonly created: boolean
  readonly backup: (path: string) => Promise<void>
  /** What earlier runs told that have left something behind. */
  earlier: readonly string[] = []

  constructor(engine: SqliteEngine) {
    super(engine)
    this.created = engine.created
    this.backup = (path) => engine.backup(path)
  }

  /** Earlier runs have left something behind. */
  get leftBehind(): boolean {
    return this.earlier.length > 0
  }

  async buryEarlier(): Promise<void> {
    await this.commit({ buries: (await this.commit()).sessions })
  }

  /** Without `clean`, it ends as a crash would. */
  async close(clean: boolean): Promise<void> {
    if (clean) await this.end()
    await this.engine.close()
  }
}

/** Opens SQLite stores in this process. What a failed test leaves open is closed after it. */
export function storesHere() {
  const opened: OpenFile[] = []
  afterEach(async () => {
    await Promise.all(opened.splice(0).map(({ engine }) => engine.close()))
  })
  return async (
    path: string,
    { create = true, events = QUIET, about = 'about' } = {},
  ): Promise<OpenFile> => {
    const file = new OpenFile(await SqliteEngine.open({ path, create }, events))
    opened.push(file)
    file.earlier = (await file.commit({ opens: about })).sessions.map((session) => session.about)
    return file
  }
}
