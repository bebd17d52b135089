/**
 * `npm run demo`: shows what a paused worker does to an API, with a real API, real worker processes
 * and the real sidecar. The timeline shows what really happened. If that is not what the demo claims,
 * the demo says so and exits with 1.
 */
import { AssertionError } from 'node:assert'
import { setTimeout as delay } from 'node:timers/promises'
import type { TimedEvent, DemoEvent, WorkerName } from './events.ts'
import { fromWallClock, now } from './events.ts'
import { startLeaseSource } from './lease-source.ts'
import { startLegacyApi, type LegacyApi } from './legacy-api.ts'
import { startNaiveProxy } from './naive-proxy.ts'
import {
  claim,
  Disproved,
  startSidecar,
  startWorker,
  until,
  type LogLine,
  type Sidecar,
  type Worker,
} from './processes.ts'
import { drawTimeline, painter } from './timeline.ts'

const paint = painter(process.stdout.isTTY && process.env['NO_COLOR'] === undefined)

const INTRODUCTION = `
Two workers share job 17. The lease holder owns the job. Each lease has a higher number than
the last, and runs out if its holder does not renew it. Worker A is paused, for example by a long
garbage collection. Its lease runs out, and worker B gets the next one. Then A wakes, and does not
know that. The job now belongs to B, so at the end of each act the API should hold B's result.`

/** Each act has its own API, lease source and workers. */
interface Stage {
  readonly api: LegacyApi
  readonly report: (event: DemoEvent, at?: number) => void
  /** Starts a worker that writes to `target`; resolves when it has its lease. */
  readonly enter: (name: WorkerName, target: string) => Promise<Worker>
}

interface Act {
  readonly title: string
  /** What stands between the workers. */
  readonly middle: string
  readonly play: (stage: Stage) => Promise<void>
  /** What the API should have done, in order, and the response that A should have got. */
  readonly course: readonly string[]
  readonly responseToA: string
  /** Why the act ended like this. */
  readonly why: string
}

const ACTS: readonly Act[] = [
  {
    title: 'ACT 1. Without the sidecar: both write straight to the API',
    middle: 'the API',
    play: (stage) => wakeAndWrite(stage, stage.api.url),
    course: [
      "receives B's result",
      "stores B's result",
      "receives A's result",
      "stores A's result",
    ],
    responseToA: '200',
    why: "The API could not know that A's lease had expired.",
  },
  {
    title: 'ACT 2. The same steps, with the sidecar in front of the API',
    middle: 'the sidecar, and the API behind it',
    play: (stage) =>
      withSidecar(stage, async (sidecar) => {
        await wakeAndWrite(stage, sidecar.url, async () => {
          const { mark, raisedAt } = await sidecar.job()
          claim(mark === '42', `the sidecar should have recorded 42, not ${String(mark)}`)
          stage.report({ kind: 'marked', mark }, fromWallClock(raisedAt))
        })
        await until(
          () => sidecar.log.some(({ event, token }) => event === 'stale_write' && token === '41'),
          'the sidecar to log a stale write of 41',
        )
      }),
    course: ["receives B's result", "stores B's result"],
    responseToA: '409 stale',
    why: "A's write never reached the API, and A now knows that it has lost the lease.",
  },
  {
    title:
      "ACT 3. Harder: A's write is already on its way when B takes over.\n" +
      '       First with a proxy that checks each number and then forwards',
    middle: 'a naive proxy, and the API behind it',
    async play(stage) {
      const proxy = await startNaiveProxy(stage.api.url, stage.report)
      await overtakeOnTheWay(stage, proxy.url, (b) => b.ended())
      proxy.close()
    },
    course: [
      "receives A's result",
      "receives B's result",
      "stores B's result",
      "stores A's result",
    ],
    responseToA: '200',
    why: '41 was the highest number when the proxy checked it, but not any more when the API stored it.',
  },
  {
    title: 'ACT 3, again, with the sidecar: B has to wait for what is on its way',
    middle: 'the sidecar, and the API behind it',
    play: (stage) =>
      withSidecar(stage, (sidecar) =>
        overtakeOnTheWay(stage, sidecar.url, async () => {
          await until(
            () => sidecar.log.some(({ event }) => event === 'takeover'),
            'the sidecar to log a takeover',
          )
          await until(async () => {
            const { inFlight, waiting } = await sidecar.job()
            return inFlight === 1 && waiting === 1
          }, "the sidecar to hold B's write while A's was in flight")
          stage.report({ kind: 'waiting' })
          // Keep the API slow for a moment, so that B's write could reach it if the sidecar let it.
          await delay(300)
        }),
      ),
    course: [
      "receives A's result",
      "stores A's result",
      "receives B's result",
      "stores B's result",
    ],
    responseToA: '200 accepted',
    why: "A's write ended before B's was sent. Both got the right response, and the newer write stands.",
  },
]

/** Acts 1 and 2: A is paused just before it writes. */
async function wakeAndWrite(
  { enter }: Stage,
  target: string,
  beforeAWakes: () => Promise<void> = () => Promise.resolve(),
): Promise<void> {
  const a = await enter('A', target)
  await a.pause()
  a.finishWork()
  const b = await enter('B', target)
  b.finishWork()
  await b.ended()
  await beforeAWakes()
  a.resume()
  await a.ended()
}

/** Act 3: A has sent its write, and the API is slow to store it until `meanwhile` is over. */
async function overtakeOnTheWay(
  { enter, api }: Stage,
  target: string,
  meanwhile: (b: Worker) => Promise<void>,
): Promise<void> {
  const store = api.slowDown()
  const a = await enter('A', target)
  a.finishWork()
  await until(() => api.history.length === 1, "the API to receive A's write")
  await a.pause()
  const b = await enter('B', target)
  b.finishWork()
  await meanwhile(b)
  store()
  await until(() => api.history.length === 4, 'the API to store both writes')
  await b.ended()
  a.resume()
  await a.ended()
}

async function withSidecar(stage: Stage, play: (sidecar: Sidecar) => Promise<void>): Promise<void> {
  const sidecar = await startSidecar(stage.api.url, ({ event, time, from, to }: LogLine) => {
    if (event !== 'takeover') return
    stage.report({ kind: 'takeover', from: String(from), to: String(to) }, fromWallClock(time))
  })
  await play(sidecar)
  await sidecar.stop()
}

async function perform({ title, middle, play, course, responseToA, why }: Act): Promise<void> {
  print('', paint('bold', title), '')
  const events: TimedEvent[] = []
  const report = (event: DemoEvent, at = now()) => void events.push({ ...event, at })
  const api = await startLegacyApi(report)
  const leases = await startLeaseSource(report)
  try {
    await play({
      api,
      report,
      async enter(name, target) {
        const urls = { leases: leases.url, target }
        const worker = startWorker(name, urls, (event) => events.push(event), report)
        await until(
          () => events.some((it) => it.kind === 'leased' && it.worker === name),
          `worker ${name} to get its lease`,
        )
        return worker
      },
    })
  } finally {
    print(...drawTimeline(events, middle, paint))
  }
  const held = await (await fetch(`${api.url}/jobs/17/result`)).text()
  print('', verdict(held))
  claim(held === course.at(-1)?.replace('stores ', ''), `the API holds ${held || 'nothing'}`)
  claim(
    api.history.join() === course.join(),
    `the API should have done this: ${course.join(', ')}; it did this: ${api.history.join(', ')}`,
  )
  const a = responseTo('A', events)
  claim(a === responseToA, `worker A should have received "${responseToA}", not "${a}"`)
  const b = responseTo('B', events)
  claim(b.startsWith('200'), `worker B should have received 200, not "${b}"`)
  print(`  ${why}`)
  leases.close()
  api.close()
}

/** Status and `Fencing-Result` of the response that a worker got. */
function responseTo(worker: WorkerName, events: readonly TimedEvent[]): string {
  const responses = events.filter((event) => event.kind === 'response')
  const { status, result } = responses.find((response) => response.worker === worker) ?? {}
  return [status, result].filter((word) => word !== undefined).join(' ')
}

function verdict(held: string): string {
  return held === "B's result"
    ? paint('green', "✓ RIGHT: the API holds B's result, and the job is B's.")
    : paint('red', `✗ WRONG: the API holds ${held || 'nothing'}, but the job is B's.`)
}

function print(...lines: readonly string[]): void {
  process.stdout.write(`${lines.join('\n')}\n`)
}

/** Resolves with the exit code. */
async function playAll(): Promise<number> {
  print(INTRODUCTION.trimStart())
  try {
    for (const act of ACTS) await perform(act)
  } catch (error) {
    if (!(error instanceof Disproved)) throw error
    process.stderr.write(`\nThe demo did not show what it claims: ${error.message}.\n`)
    return 1
  }
  print(
    '',
    'To see the same with ten workers, as an operator sees it in a browser:',
    '  npm run demo -- --page',
    '',
    'To try it in front of your own API, for example on port 9000:',
    "  npm start -- --upstream http://127.0.0.1:9000 --scope '/jobs/{job:int}/**'",
  )
  return 0
}

/** Resolves with the exit code only if something goes wrong. */
async function playOnThePage(): Promise<number> {
  const { playForThePage } = await import('./page.ts')
  try {
    return await playForThePage({ after: (end) => void ends.push(end) }, print)
  } catch (error) {
    if (!(error instanceof AssertionError)) throw error
    process.stderr.write(`\nThe demo cannot go on: ${error.message}.\n`)
    return 1
  }
}

/** Resolves with the exit code that shells use for the signal. */
function interrupted(): Promise<number> {
  return new Promise((resolve) => {
    process.once('SIGHUP', () => resolve(129))
    process.once('SIGINT', () => resolve(130))
    process.once('SIGTERM', () => resolve(143))
  })
}

function play(args: readonly string[]): Promise<number> | number {
  if (args.length === 0) return playAll()
  if (args.join() === '--page') return playOnThePage()
  process.stderr.write('Usage: npm run demo, or npm run demo -- --page\n')
  return 2
}

/** What has to end before the demo may. */
const ends: (() => unknown)[] = []
// The reader has gone, as with `| head`.
process.stdout.on('error', () => process.exit(1))
const code = await Promise.race([play(process.argv.slice(2)), interrupted()])
for (const end of ends) await end()
process.exit(code)
