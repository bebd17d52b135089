/** Starts and stops what belongs to the records: their storage, and the comparison of the marks at a start. */
import { digestModes } from '../routing/modes.ts'
import type { ReplicaReport } from '../admin/findings/evidence.ts'
import { formatAddress } from '../base/address.ts'
import { within, type Clock } from '../base/clock.ts'
import type { Conditions } from '../base/conditions.ts'
import type { Config } from '../config/config.ts'
import type { Store } from '../store/store.ts'
import type { History } from '../telemetry/history/history.ts'
import { RecordKeeper } from '../telemetry/records/keeper.ts'
import type { Recorder } from '../telemetry/records/recorder.ts'
import { createFloorCheck } from './floor-check.ts'
import { checkMarks } from './lost-marks.ts'

interface Dependencies {
  readonly recorder: Pick<Recorder, 'hasChanged' | 'read' | 'restore' | 'lostMarks' | 'belowFloor'>
  readonly history: History
  readonly store: Store
  readonly conditions: Conditions
  readonly clock: Clock
  readonly config: () => Config
}

/** Shorter than the response timeout of other replicas. */
const READ_WITHIN_MS = 700

const SLOW = 'the history does not respond in time; check its disk'

export class Recording {
  readonly #dependencies: Dependencies
  readonly #keeper: RecordKeeper | undefined
  readonly #checkFloor: (withinMs: number) => Promise<void>
  readonly #startedAt = Date.now()
  /** Set while the records are still incomplete. */
  #starting: Promise<void> | undefined

  constructor(dependencies: Dependencies) {
    const { recorder, history, conditions, config } = (this.#dependencies = dependencies)
    const warned = (message: string) =>
      conditions.raise('historyReset', { event: 'history_warning' }, message)
    const { store, listen } = config()
    // Only one proxy at a time has an SQLite store. Replicas on one machine differ in their address.
    const name = store.type === 'sqlite' ? 'sqlite' : formatAddress(listen)
    this.#checkFloor = createFloorCheck(dependencies)
    this.#keeper = history.records && new RecordKeeper(recorder, history.records, name, warned)
  }

  /** `storeOpened` is given if the store is not open yet. Nothing waits for the result. */
  start(storeOpened?: Promise<void>): void {
    const restored = this.#keeper?.start()
    if (restored === undefined) return
    const checked = Promise.all([restored, storeOpened]).then(() => this.#checkMarks())
    this.#starting = (storeOpened === undefined ? checked : restored).then(() => {
      this.#starting = undefined
    })
  }

  /** Call it before the history closes. */
  stop(): void {
    this.#keeper?.close()
  }

  /** What this replica has seen. Waits a moment for the records of earlier runs. */
  async report(): Promise<ReplicaReport> {
    const { clock } = this.#dependencies
    const [isComplete] = await Promise.all([
      this.#starting === undefined || within(clock, READ_WITHIN_MS, this.#starting),
      this.refresh(READ_WITHIN_MS),
    ])
    return { ...this.known(), historyTrouble: isComplete ? this.#keeper?.trouble : SLOW }
  }

  /** Checks what may have changed without an event at this replica. Waits at most `withinMs`. */
  async refresh(withinMs: number): Promise<void> {
    await Promise.all([this.#dependencies.conditions.refresh(withinMs), this.#checkFloor(withinMs)])
  }

  /** The part of the report that is in memory. */
  known(): ReplicaReport {
    const { recorder, conditions, config } = this.#dependencies
    return { records: recorder.read(), modes: digestModes(config()), conditions: conditions.list() }
  }

  /** A shared store notices lost marks itself, and its resets are in the history of only one replica. */
  async #checkMarks(): Promise<void> {
    if (this.#dependencies.config().store.type === 'sqlite')
      await checkMarks(
        { ...this.#dependencies, log: this.#dependencies.conditions.log },
        this.#startedAt,
      )
  }
}
