/**
 * The configuration file of a running proxy. A change takes effect only after a reload, so the
 * proxy warns when the file differs from the settings in use. The file is polled, because
 * Kubernetes replaces a mounted ConfigMap by swapping a symbolic link in its path.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import type { Reloaded } from '../explain/views.ts'
import type { Conditions } from '../model/conditions.ts'
import { commandLine } from '../base/command.ts'
import { asError } from '../base/errors.ts'
import { waysAt, type Explanation } from '../base/explanation.ts'
import { readRegularFile } from '../base/regular-file.ts'
import { NOT_TEXT } from '../base/text-file.ts'
import type { Config, Loaded } from '../config/config.ts'
import { formatConfigError } from '../config/errors.ts'
import { StartError } from '../server/errors.ts'
import type { Running } from '../server/serve.ts'

const POLL_MS = 1_000

const NO_FILE =
  'the proxy was started without a configuration file, so no route or other setting has changed. To use a file, restart it with --config.'

/** Loads the configuration as at the start, given the file's text or the error from reading it. */
type Load = (text: string | Error | undefined) => Loaded

export class ConfigFile {
  readonly #load: Load
  readonly #path: string | undefined
  /**
   * The configuration from the start or the last successful reload, including settings that need a
   * restart.
   */
  #applied: Config
  /**
   * The text that was last compared with `#applied`, and the configuration or errors it yielded.
   */
  #compared: { readonly text: string | Error; readonly content: Config | string[] } | undefined
  #lastRead: string | Error | undefined
  /** The text with which the last reload has failed. */
  #rejected: string | undefined
  #queue: Promise<unknown> = Promise.resolve()

  constructor(path: string | undefined, load: Load, config: Config) {
    this.#load = load
    this.#path = path
    this.#applied = config
  }

  /** Reads the configuration again, and applies it. An invalid one changes nothing. */
  reload(proxy: Running): Promise<Reloaded> {
    return this.#inTurn(() => this.#reload(proxy))
  }

  /** Polls the file for changes until the process exits. */
  async watch(proxy: Running): Promise<void> {
    const path = this.#path
    while (path !== undefined) {
      await sleep(POLL_MS, undefined, { ref: false })
      await this.#inTurn(() => this.#compare(path, proxy))
    }
  }

  /** Runs one task at a time, so that an older read of the file cannot override a newer one. */
  #inTurn<T>(task: () => Promise<T>): Promise<T> {
    const result = this.#queue.then(task)
    this.#queue = result.catch(() => undefined)
    return result
  }

  async #reload(proxy: Running): Promise<Reloaded> {
    const path = this.#path
    const text = path === undefined ? undefined : await readRegularFile(path).catch(asError)
    const loaded = this.#load(text)
    const mistakes = loaded.ok ? [] : loaded.errors.map(formatConfigError)
    const { conditions, log } = proxy
    let refusal: Explanation | undefined
    try {
      if (loaded.ok) {
        const applied = await proxy.reload(loaded.config)
        this.#applied = loaded.config
        this.#compared = this.#rejected = undefined
        conditions.clear('reloadFailed')
        conditions.clear('configChanged')
        return { mistakes, ...applied, ...(path === undefined && { warning: NO_FILE }) }
      }
    } catch (error) {
      if (!(error instanceof StartError)) throw error
      mistakes.push(error.messageAt(conditions.place))
      if (error.explanation.cases !== undefined) refusal = error.explanation
    }
    const ways = refusal && waysAt(refusal, conditions.place)
    this.#rejected = typeof text === 'string' ? text : ''
    conditions.raise(
      'reloadFailed',
      { event: 'reload_failed', mistakes },
      'the configuration could not be reloaded; nothing was changed',
      {
        cause: `the earlier settings stay in use: ${refusal?.fact ?? mistakes.join(' ')}`,
        ways,
        write: log.error.bind(log),
      },
    )
    const details = refusal && { refusal: { fact: refusal.fact, ...ways } }
    return { mistakes, needRestart: [], renamed: [], ...details }
  }

  async #compare(file: string, { conditions }: Running): Promise<void> {
    // A file that cannot be read again, such as a pipe, has no other settings to apply.
    const text = await readRegularFile(file).catch((error: unknown) =>
      error === NOT_TEXT ? NOT_TEXT : undefined,
    )
    // A change counts only once two reads agree, because a file may be empty or incomplete while it
    // is being written.
    const isStable = text === this.#lastRead
    this.#lastRead = text
    if (text === undefined || !isStable) return
    if (text !== this.#compared?.text) this.#compareText(file, text, conditions)
    if (this.#rejected === undefined || text === this.#rejected) return
    // The change that made the reload fail may have been undone.
    if (isDeepStrictEqual(this.#compared?.content, this.#applied)) conditions.clear('reloadFailed')
  }

  #compareText(file: string, text: string | Error, conditions: Conditions): void {
    const loaded = this.#load(text)
    const content = loaded.ok ? loaded.config : loaded.errors.map(formatConfigError)
    const previous = this.#compared?.content
    this.#compared = { text, content }
    if (isDeepStrictEqual(content, this.#applied)) {
      conditions.clear('configChanged')
      return
    }
    if (isDeepStrictEqual(content, previous)) return
    const remedy = loaded.ok ? 'to apply it,' : 'correct its errors, then'
    const errors = loaded.ok ? '' : ', and has errors'
    const reload = commandLine({ name: 'reload' }, conditions.place)
    conditions.raise(
      'configChanged',
      { event: 'config_changed', file, ...(!loaded.ok && { mistakes: content }) },
      `the configuration file differs from the settings in use; ${remedy} run: ${reload}`,
      { cause: `the file ${file} differs from the settings in use${errors}` },
    )
  }
}
