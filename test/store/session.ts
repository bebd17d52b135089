import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import type {
  Commit,
  Committed,
  Engine,
  LeaseRow,
  LeaseTerms,
  Raise,
  Raised,
  Refused,
  StoreEvents,
} from '../../src/store/store.ts'
import { parseToken, type Token } from '../../src/base/token.ts'

/** A replica as its engine sees it: one session. */
export class Replica {
  readonly engine: Engine
  readonly session: string = randomUUID()
  /** Of the last commit that was drafted. */
  number = 0n
  /** The number of the last commit that was answered. */
  answered = 0n

  constructor(engine: Engine) {
    this.engine = engine
  }

  /** The session's next commit. */
  draft(changes: Partial<Commit>): Commit {
    const { session, answered } = this
    return { session, number: ++this.number, answered, ...NOTHING, ...changes }
  }

  async ask(changes: Partial<Commit>): Promise<Committed | Refused> {
    const commit = this.draft(changes)
    const answer = await this.engine.commit(commit)
    if (answer.refused === undefined) this.answered = commit.number
    return answer
  }

  async commit(changes: Partial<Commit> = {}): Promise<Committed> {
    const answer = await this.ask(changes)
    assert.ok(answer.refused === undefined, `refused: ${answer.refused}`)
    return answer
  }

  async raise(scope: string, to: Raise['to'], more: Partial<Raise> = {}): Promise<Raised> {
    const [answer, ...others] = (await this.commit({ raises: [raise(scope, to, more)] })).raised
    assert.ok(answer !== undefined && others.length === 0)
    return answer
  }

  /** Buries itself. */
  end(): Promise<Committed | Refused> {
    return this.ask({ buries: [{ session: this.session, number: this.number + 1n }] })
  }
}

export function token(text: string): Token {
  const parsed = parseToken(text)
  assert.ok(parsed !== undefined, `${text} is a token`)
  return parsed
}

export function terms(id: string): LeaseTerms {
  return { id, holder: `holder of ${id}`, ttlMs: 15_000 }
}

export function raise(scope: string, to: Raise['to'], more: Partial<Raise> = {}): Raise {
  return { scope, to, oldest: undefined, rises: true, spentBy: undefined, ...more }
}

export async function allLeases(engine: Engine): Promise<LeaseRow[]> {
  const rows: LeaseRow[] = []
  for (;;) {
    const page = await engine.leases(rows.at(-1)?.scope, 100)
    rows.push(...page)
    if (page.length < 100) return rows
  }
}

export function compareBytes(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b))
}

/** For properties over real servers: slow ones do fewer runs. */
export const LIMITS = { interruptAfterTimeLimit: 5_000, markInterruptAsFailure: false }

/** For tests that do not look at what an engine reports. */
export const QUIET: StoreEvents = {
  failed: () => undefined,
  warned: () => undefined,
  died: () => undefined,
}

const NOTHING = { buries: [], leaves: [], returns: [], raises: [], keeps: [], forgets: [] }
