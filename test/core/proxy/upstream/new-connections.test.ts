import assert from 'node:assert/strict'
import { Socket } from 'node:net'
import { describe, test } from 'node:test'
import { NewConnections } from '../../../../src/core/proxy/upstream/new-connections.ts'

interface Load {
  readonly clients: number
  /** How much later each client begins than the one before it. */
  readonly offsetMs?: number
  readonly connectMs?: number
  readonly responseMs?: number
  /** How much longer the response takes on a new connection. */
  readonly stallMs?: number
  /** From a response to the client's next request. */
  readonly pauseMs?: number
  readonly isUpload?: boolean
  readonly keepsConnections?: boolean
}

/** Runs the loads in turn, each for ten seconds. Counts the last one's requests that get a new connection, and the others. */
function run(...loads: Load[]) {
  let now = 0
  const events: { at: number; action: () => void }[] = []
  const later = (ms: number, action: () => void) => void events.push({ at: now + ms, action })
  const policy = new NewConnections({ now: () => now })
  let counts = { opened: 0, reused: 0 }
  for (const load of loads) {
    const {
      responseMs = 0,
      pauseMs = 0,
      connectMs = 0,
      isUpload = false,
      keepsConnections = true,
    } = load
    const endsAt = now + 10_000
    const connect = policy.timed((done) => {
      later(connectMs, () => done(null, socket))
      return () => undefined
    })
    const socket = new Socket()
    const send = (client: Socket) => {
      if (now >= endsAt) return
      const isNew = policy.allows(client, isUpload)
      counts[isNew ? 'opened' : 'reused']++
      const respond = () => {
        if (isNew) policy.ended(client)
        later(pauseMs, () => send(keepsConnections ? client : new Socket()))
      }
      if (isNew) connect(() => later(responseMs + (load.stallMs ?? 0), respond))
      else later(responseMs, respond)
    }
    counts = { opened: 0, reused: 0 }
    for (let i = 0; i < load.clients; i++) later(i * (load.offsetMs ?? 0), () => send(new Socket()))
    for (let next; (next = events.sort((a, b) => a.at - b.at).shift()); next.action()) now = next.at
    now += 1_100
  }
  return counts
}

describe('a write gets a new connection', () => {
  for (const [name, load] of Object.entries<Load>({
    'at 100 writes each second': { clients: 1, pauseMs: 10 },
    'in bursts of 90': { clients: 90, pauseMs: 1_000 },
    'from eight busy clients of a slow API': {
      clients: 8,
      offsetMs: 13,
      responseMs: 100,
      connectMs: 2,
    },
    'from many clients of a distant API': {
      clients: 50,
      offsetMs: 20,
      pauseMs: 1_000,
      connectMs: 100,
    },
    'at 9 writes each second, however long it takes to connect': {
      clients: 1,
      responseMs: 1,
      connectMs: 110,
    },
    'in a flood, if its client opens one too': {
      clients: 1,
      responseMs: 1,
      keepsConnections: false,
    },
  }))
    test(name, () => assert.equal(run(load).reused, 0))

  test('a second after a flood', () => {
    assert.equal(run({ clients: 8, responseMs: 4 }, { clients: 1, pauseMs: 100 }).reused, 0)
  })
})

describe('a flood opens few connections', () => {
  for (const [name, load] of Object.entries<Load>({
    'if they cost nothing': { clients: 8 },
    'if handshakes keep one client below the limit': { clients: 1, connectMs: 20 },
    'if handshakes keep eight clients below the limit': { clients: 8, connectMs: 90 },
    "if responses wait for other clients' handshakes": {
      clients: 8,
      offsetMs: 30,
      connectMs: 30,
      stallMs: 208,
    },
  }))
    test(name, () => {
      const { opened, reused } = run({ ...load, responseMs: 2 })
      assert.ok(opened <= 110, `${opened} of ${opened + reused}`)
    })
})

test('uploads from new clients cannot use up the local ports', () => {
  const uploads = { clients: 1, isUpload: true, keepsConnections: false }
  assert.equal(run({ ...uploads, responseMs: 5 }).reused, 0)
  assert.ok(run({ ...uploads, responseMs: 2 }).opened < 2_000)
})
