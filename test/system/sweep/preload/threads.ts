/**
 * Intercepts the messages to threads. The threads use files only synchronously, so a disk that
 * hangs there is a message without a response. A message fails when its thread dies.
 */
import threads, { BroadcastChannel, Worker } from 'node:worker_threads'
import { INJECTED } from '../plan.ts'
import { callers } from './callers.ts'
import { wrap, type Gate } from './gate.ts'

const CHANNEL = 'sweep'
const REPEAT_MS = 20

/** Each thread, and the folder of its code, such as `sqlite`. */
const names = new Map<Worker, string>()

/** How many messages each running thread has not responded to. */
const unanswered = new Map<Worker, number>()

export function areThreadsIdle(): boolean {
  return [...unanswered.values()].every((count) => count === 0)
}

function countMessages(thread: Worker, change: number): void {
  const count = unanswered.get(thread)
  // A thread also sends warnings that respond to nothing.
  if (count !== undefined) unanswered.set(thread, Math.max(0, count + change))
}

export function interceptThreads(gate: Gate): void {
  const Named = class extends Worker {
    constructor(...args: ConstructorParameters<typeof Worker>) {
      super(...args)
      names.set(this, String(args[0]).split('/').at(-2) ?? '')
      unanswered.set(this, 0)
    }

    // A listener for messages would keep the process alive.
    override emit(event: string | symbol, ...args: unknown[]): boolean {
      if (event === 'message') countMessages(this, -1)
      if (event === 'exit') unanswered.delete(this)
      return super.emit(event, ...args)
    }
  }
  Object.assign(threads, { Worker: Named })

  /** A thread responds in order, so later messages wait behind one that is held. */
  const queues = new Map<Worker, (() => unknown)[]>()
  wrap(Worker.prototype, 'postMessage', (thread, [message], post) => {
    countMessages(thread, 1)
    const waiting = queues.get(thread)
    if (waiting !== undefined) return void waiting.push(post)
    const queue = [post]
    queues.set(thread, queue)
    const proceed = () => {
      queues.delete(thread)
      for (const each of queue) each()
    }
    const name = `${names.get(thread)} ${subjectOf(message)} (${callers()})`
    gate({ kind: 'message', name, proceed, fail: () => kill(thread) })
  })
}

/** The first value, if it is a word such as `commit`. Otherwise the keys. */
function subjectOf(message: unknown): string {
  const [first] = Object.values(message ?? {}) as unknown[]
  if (typeof first === 'string' && /^\w+$/.test(first)) return first
  return `{${Object.keys(message ?? {}).join()}}`
}

/** Returns false if no thread of an SQLite store is running. */
export function killStoreThread(): boolean {
  const running = [...names].filter(([thread, name]) => name === 'sqlite' && thread.threadId > 0)
  for (const [thread] of running) kill(thread)
  return running.length > 0
}

/** Makes the thread throw, because `terminate()` can abort the process inside the SQLite addon. */
function kill(thread: Worker): void {
  const channel = new BroadcastChannel(CHANNEL)
  // A thread that is still starting does not listen yet.
  const timer = setInterval(() => channel.postMessage(thread.threadId), REPEAT_MS)
  thread.once('exit', () => {
    clearInterval(timer)
    channel.close()
  })
}

/** Runs in each thread. */
export function dieOnRequest(): void {
  const channel = new BroadcastChannel(CHANNEL)
  channel.unref()
  channel.onmessage = (event) => {
    if ((event as { data: unknown }).data === threads.threadId) throw new Error(INJECTED)
  }
}
