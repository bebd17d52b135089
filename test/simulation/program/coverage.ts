/** Counts how often each rule, each case and each pair of features was exercised. */
import { CASE_NAMES, type CaseName } from './cases/cases.ts'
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
  readonly #cases = new Map<CaseName, number>()
  /** The number of histories, by `ONE+OTHER` in both orders. */
  readonly #pairs = new Map<string, number>()

  add({ features, cases, checks, writes }: History): void {
    this.histories++
    this.writes += writes
    for (const [rule, count] of checks) increase(this.#checks, rule, count)
    for (const name of cases) increase(this.#cases, name, 1)
    for (const one of features)
      for (const other of features) increase(this.#pairs, `${one}+${other}`, 1)
  }

  /** The rules that were never checked, and the cases and possible pairs that never occurred. */
  get gaps(): string[] {
    return [
      ...ALL_RULES.filter((rule) => !this.#checks.has(rule)).map((rule) => `rule ${rule}`),
      ...CASE_NAMES.filter((name) => !this.#cases.has(name)),
      ...PAIRS.filter((pair) => this.#count(...pair) === 0).map((pair) => pair.join(' with ')),
    ]
  }

  report(): string[] {
    const rules = ALL_RULES.map((rule) => {
      const checks = String(this.#checks.get(rule) ?? 0)
      return `${checks.padStart(10)}  ${String(rule).padStart(2)}. ${RULES[rule]}`
    })
    const cases = CASE_NAMES.map(
      (name) => `${String(this.#cases.get(name) ?? 0).padStart(10)}  ${name}`,
    )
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
      'Plays of each case:',
      ...cases,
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
