/** Makes the tables of the configuration reference, and the sample with every setting. */
import assert from 'node:assert/strict'
import { loadConfig } from '../../src/config/config.ts'
import { DESCRIPTIONS, type Description } from '../../src/config/descriptions.ts'
import { valueAt } from '../../src/config/explain.ts'

export const CONFIG_REFERENCE = 'docs/reference/configuration.md'
export const FULL_SAMPLE = 'config/full.yaml'

export const SETTINGS = new Map(Object.values(DESCRIPTIONS).flatMap((some) => Object.entries(some)))

/** Together, these configurations have every default. The first that has a setting counts. */
const EFFECTIVE = [
  { leases: {} },
  { listen: ':80', store: { type: 'postgres' } },
  { listen: ':80', store: { type: 'etcd', endpoints: ['http://127.0.0.1:2379'] } },
].map((settings) => {
  const flags = { upstream: 'http://127.0.0.1:9000', scope: ['/jobs/{job}'] }
  const loaded = loadConfig({ file: 'f', text: JSON.stringify(settings), env: {}, flags })
  assert.ok(loaded.ok)
  return loaded.settings
})

/** The default of a setting, in YAML. */
function defaultOf(key: string): string {
  const path = key.replace('[]', '.0').split('.')
  const value = EFFECTIVE.map((settings) => valueAt(settings, path)).find((v) => v !== undefined)
  assert.ok(value !== undefined, `${key} has no default, so its description needs "unset"`)
  return typeof value === 'string' ? value : JSON.stringify(value)
}

/** The summary and the details, without links. */
export function fullText({ summary, details }: Description): string {
  const sentence = summary.replace(/\[([^\]]+)\]\([^)]+\)/g, '$1').replace(/\.?$/, '.')
  return details === undefined ? sentence : `${sentence} ${details}`
}

/** Replaces the table under each heading of the reference. */
export function fillSettingTables(page: string): string {
  return Object.entries(DESCRIPTIONS).reduce((text, [heading, settings]) => {
    const table = new RegExp(`(?<=^## ${heading}\\n[^|]*)(?:^\\|.*\\n)+`, 'm')
    assert.match(text, table, `${CONFIG_REFERENCE} needs a table under "${heading}"`)
    const rows = Object.entries(settings).map(([key, { unset, stores, summary }]) => {
      const meaning = stores === undefined ? summary : `(${stores}) ${summary}`
      return `| \`${key}\` | ${unset ?? `\`${defaultOf(key)}\``} | ${meaning} |\n`
    })
    return text.replace(table, () => `| Key | Default | Meaning |\n|---|---|---|\n${rows.join('')}`)
  }, page)
}

const HEAD = `# Every key of a proxy with SQLite. Only upstream.url and routes are required.
# Other keys have their defaults, or are commented out if they are off or follow from other settings.
# \`fencing-proxy check --config FILE\` prints the settings in effect, or all errors.
# \`npm run generate\` writes this file from src/config/descriptions.ts.
`

/** The mere presence of these sections turns a feature on. */
const OFF = /^(leases|clients|operators)\b/

/** Shared stores have their own samples. */
export const SAMPLE_SETTINGS = [...SETTINGS].filter(
  ([, { stores = 'SQLite' }]) => stores === 'SQLite',
)

type Setting = readonly [key: string, description: Description]

export function fullSample(): string {
  return `${HEAD}\n${linesOf(SAMPLE_SETTINGS, 0, '').join('\n')}\n`
}

function isSet([key, { unset, isDerived }]: Setting): boolean {
  return !OFF.test(key) && isDerived !== true && (unset === undefined || unset === 'Required')
}

/** The YAML of settings whose keys share their first `depth` names. */
function linesOf(settings: readonly Setting[], depth: number, indent: string): string[] {
  const nameOf = ([key]: Setting) => key.split('.')[depth] ?? ''
  return [...new Set(settings.map(nameOf))].flatMap((name, index) => {
    const inner = settings.filter((setting) => nameOf(setting) === name)
    const [key, description] = inner[0] ?? assert.fail()
    const names = key.split('.')
    const isItemStart = index === 0 && names[depth - 1]?.endsWith('[]') === true
    const margin = isItemStart ? indent.slice(0, -2) : indent
    const start = `${margin}${inner.some(isSet) ? '' : '# '}${isItemStart ? '- ' : ''}`
    const gap = index === 0 ? [] : ['']
    if (names.length === depth + 1) {
      const line = `${start}${name}: ${description.example ?? defaultOf(key)}`
      return [...gap, ...commentOf(description, margin), line]
    }
    const deeper = name.endsWith('[]') ? '    ' : '  '
    const below = indent + (inner.some(isSet) ? deeper : `# ${deeper}`)
    const lines = linesOf(inner, depth + 1, below).map(withOneHash)
    return [...gap, `${start}${name.replace('[]', '')}:`, ...lines]
  })
}

/** In a section that is commented out, a key needs no second `#`. */
function withOneHash(line: string): string {
  return line.replace(/^( *# +)# (?=(- )?[a-z]\w*:( |$))/, '$1')
}

function commentOf(description: Description, indent: string): string[] {
  const { unset = 'Required' } = description
  const fallback =
    unset === 'Required'
      ? ''
      : ` Default: ${unset.replace(/^\w/, (letter) => letter.toLowerCase())}.`
  const text = `${fullText(description)}${fallback}`
  const lines = text.match(new RegExp(`\\S.{0,${97 - indent.length}}(?= |$)`, 'g')) ?? []
  return lines.map((line) => `${indent}# ${line}`)
}
