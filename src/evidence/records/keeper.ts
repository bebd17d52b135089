import { HistoryError, type RecordFile } from '../history/history.ts'
import type { Recorder } from './recorder.ts'
import { formatRecords, parseRecords } from './stored.ts'

/** A crash loses the changes of this period. */
const SAVE_EVERY_MS = 1_000

/** Large records are stored less often, so that storing them stays cheap. */
const BYTES_PER_MS = 50

/** The records are read this often even without changes, so that old details expire. */
const READ_EVERY_MS = 60_000

const DAMAGED =
  'the records of earlier runs are damaged, or from a newer version; "fencing-proxy status" counts from now'

type Kept = Pick<Recorder, 'hasChanged' | 'read' | 'restore'>

/** Keeps the records across restarts, in the background. If the disk fails, they stay in memory. */
export class RecordKeeper {
  readonly #recorder: Kept
  readonly #file: RecordFile
  readonly #name: string
  readonly #warned: (message: string) => void
  #isRestored = false
  #trouble: string | undefined
  #timer: NodeJS.Timeout | undefined
  #isClosed = false
  #readAt = 0
  /** The text that was last saved. */
  #saved: string | undefined

  /** `name` tells apart the proxies that share a data directory. */
  constructor(recorder: Kept, file: RecordFile, name: string, warned: (message: string) => void) {
    this.#recorder = recorder
    this.#file = file
    this.#name = name
    this.#warned = warned
  }

  /** Why the records of earlier runs are missing, if the last attempt to read them has failed. */
  get trouble(): string | undefined {
    return this.#trouble
  }

  /** Resolves after the first attempt to read the records of earlier runs. */
  start(): Promise<void> {
    return this.#step()
  }

  /** Call it before the history closes, which then waits for this last write. */
  close(): void {
    this.#isClosed = true
    clearTimeout(this.#timer)
    if (this.#isRestored) void this.#save()
  }

  async #step(): Promise<void> {
    let bytes = 0
    // Saving first would overwrite the earlier records.
    if (this.#isRestored) bytes = await this.#save()
    else await this.#restore()
    if (this.#isClosed) return
    const pauseMs = Math.max(SAVE_EVERY_MS, bytes / BYTES_PER_MS)
    this.#timer = setTimeout(() => void this.#step(), pauseMs).unref()
  }

  async #restore(): Promise<void> {
    try {
      const text = await this.#file.load(this.#name)
      const earlier = text === undefined ? undefined : parseRecords(text)
      if (earlier !== undefined) this.#recorder.restore(earlier)
      else if (text !== undefined) this.#warned(DAMAGED)
      this.#isRestored = true
      this.#trouble = undefined
      // The stop came during this read, so `close` has not saved. The history stays open until
      // it has written its pending entries, which come after this read.
      if (this.#isClosed) await this.#save()
    } catch (error) {
      if (!(error instanceof HistoryError)) throw error
      this.#trouble = error.message
    }
  }

  /** Returns the size of the records, or 0 if they have not changed. */
  async #save(): Promise<number> {
    if (!this.#recorder.hasChanged && Date.now() - this.#readAt < READ_EVERY_MS) return 0
    const text = formatRecords(this.#recorder.read())
    this.#readAt = Date.now()
    this.#recorder.hasChanged = false
    if (text === this.#saved) return 0
    try {
      await this.#file.save(this.#name, text)
      this.#saved = text
    } catch (error) {
      // The history warns the operator about failures.
      if (!(error instanceof HistoryError)) throw error
      this.#recorder.hasChanged = true
    }
    return text.length
  }
}
