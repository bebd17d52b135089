import assert from 'node:assert/strict'
import type { Token } from '../../../src/model/token.ts'
import {
  FREE,
  step,
  type AcquireRequest,
  type Effect,
  type Event,
  type Lease,
  type LeaseState,
} from '../../../src/core/lease/lease.ts'

export const LIMITS = { maxWaiting: 3, takeoverTimeoutMs: 40, commitTimeoutMs: 20 }

/** One scope, with time and disk controlled by the test. */
export class Scope {
  state: LeaseState = FREE
  now = 1_000
  #asked = 0
  #issued = 0n
  readonly #limits: typeof LIMITS

  constructor(limits = LIMITS) {
    this.#limits = limits
  }

  happens(event: Event): Effect[] {
    const { state, effects } = step(this.state, event, this.now, this.#limits)
    this.state = state
    return effects
  }

  request(holder: string, { ttlMs = 100, waitMs = 0 } = {}): AcquireRequest {
    const id = `${this.#asked++}`
    const { now: askedAt } = this
    return { id, holder, ttlMs, askedAt, waitsUntil: askedAt + waitMs, requestId: `r${id}` }
  }

  asks(request: AcquireRequest): Effect[] {
    return this.happens({ is: 'asked', request })
  }

  /** The grant is on disk. */
  recorded(): Effect[] {
    const from = this.#issued === 0n ? undefined : (this.#issued as Token)
    this.#issued += 1n
    return this.happens({ is: 'granted', id: this.#grant, token: this.#issued as Token, from })
  }

  /** The grant did not reach the disk. */
  fails(): Effect[] {
    return this.happens({ is: 'failed', id: this.#grant })
  }

  /** The id of the lease that is being granted. */
  get #grant(): string {
    const { holding } = this.state
    assert.ok(holding.is === 'granting')
    return holding.to.id
  }

  /** Every older write has ended. */
  cleared(): Effect[] {
    const { holding } = this.state
    return holding.is === 'clearing' ? this.happens({ is: 'cleared', id: holding.lease.id }) : []
  }

  /** The grant is on disk, and no older write is in flight. */
  granted(): Effect[] {
    return [...this.recorded(), ...this.cleared()]
  }

  passes(ms: number): Effect[] {
    this.now += ms
    return this.happens({ is: 'time passed' })
  }

  /** Asks for the lease, and is granted it. */
  held(request: AcquireRequest): Lease {
    this.asks(request)
    this.granted()
    return this.lease
  }

  get lease(): Lease {
    const { holding } = this.state
    assert.ok(holding.is === 'held')
    return holding.lease
  }
}
