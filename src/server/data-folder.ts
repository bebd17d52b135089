import { resolve } from 'node:path'
import { within, type Clock } from '../base/clock.ts'
import type { Conditions } from '../base/conditions.ts'
import { FOLDER_WITHIN_MS, makeFolder } from '../base/folder.ts'

/**
 * Creates the data directory at the start. A slow or hanging disk delays only what needs the
 * directory.
 */
export class DataFolder {
  readonly #path: string
  readonly #clock: Clock
  readonly #conditions: Conditions
  /**
   * Resolves when the attempt to create the directory has ended, even if it failed. The history and
   * the admin socket each report such a failure.
   */
  readonly #responded: Promise<void>

  constructor(path: string, clock: Clock, conditions: Conditions) {
    this.#path = path
    this.#clock = clock
    this.#conditions = conditions
    this.#responded = makeFolder(resolve(path)).catch(() => undefined)
  }

  /** Waits for the directory. Resolves to false if it is late. */
  respondsInTime(): Promise<boolean> {
    return within(this.#clock, FOLDER_WITHIN_MS, this.#responded)
  }

  /**
   * Calls `open`, which must not reject, once the directory has responded. If the directory is
   * late, raises a condition and resolves without waiting for `open`.
   */
  async openSocket(open: () => Promise<void>): Promise<void> {
    if (await this.respondsInTime()) return open()
    this.#conditions.raise(
      'dataFolderLate',
      { event: 'admin_socket_missing' },
      `the data directory ${this.#path} has not responded yet, so the admin commands cannot reach this proxy; its disk may be slow, or hang`,
    )
    void this.#responded.then(() => {
      this.#conditions.clear('dataFolderLate')
      return open()
    })
  }
}
