/** Counts how often each rule and each pair of features was exercised. */
import { areCompatible, FEATURES, type Feature } from './features.ts'
import type { History } from './history.ts'
import { RULES, type Rule } from './trace.ts'

const ALL_RULES = Object.keys(RULES).map(Number) as Rule[]

const PAIRS = FEATURES.flatMap((one, i) =>
  FEATURES.slice(i + 1)
    .filter((other) => areCompatible(one, other))
    .map((other) => [one, other] as const),
)

export class Coverage {
  histories = 0
  writes = 0
  readonly #checks = new Map<Rule, number>()
  /** The number of histories, by `ONE+OTHER` in both orders. */
  readonly #pairs = new Map<string, number>()

  add({ features, checks, writes }: History): void {
    this.histories++
    this.writes += writes
    for (const [rule, count] of checks) increase(this.#checks, rule, count)
    for (const one of features)
      for (const other of features) increase(this.#pairs, `${one}+${other}`, 1)
  }

  /** The rules that were never checked, and the possible pairs that never occurred. */
  get gaps(): string[] {
    return [
      ...ALL_RULES.filter((rule) => !this.#checks.has(rule)).map((rule) => `rule ${rule}`),
      ...PAIRS.filter((pair) => this.#count(...pair) === 0).map((pair) => pair.join(' with ')),
    ]
  }

  report(): string[] {
    const rules = ALL_RULES.map((rule) => {
      const checks = String(this.#checks.get(rule) ?? 0)
      return `${checks.padStart(10)}  ${String(rule).padStart(2)}. ${RULES[rule]}`
    })
    const width = String(this.histories).length + 1
    const row = (label: string, cells: readonly (string | number)[]) =>
      label.padEnd(18) + cells.map((cell) => String(cell).padStart(Math.max(3, width))).join('')
    const pairs = FEATURES.map((one, i) =>
      row(
        `${String(i + 1).padStart(2)} ${one}`,
        FEATURES.slice(0, i + 1).map((other) =>
          areCompatible(one, other) ? this.#count(one, other) : '-',
        ),
      ),
    )
    return [
      'Checks of each rule:',
      ...rules,
      '',
      'Histories with each pair of features ("-" is impossible):',
      ...pairs,
      row(
        '',
        FEATURES.map((_, i) => i + 1),
      ),
    ]
  }

  #count(one: Feature, other: Feature): number {
    return this.#pairs.get(`${one}+${other}`) ?? 0
  }
}

function increase<Key>(counts: Map<Key, number>, key: Key, by: number): void {
  counts.set(key, (counts.get(key) ?? 0) + by)
}
