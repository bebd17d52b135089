/** The manual's page of figures. Each part of the benchmark has one section there. */

export const PAGE = 'docs/reference/benchmarks.md'

export const TITLES = {
  servers: 'Against other servers',
  declare: 'The cost of `--declare`',
  features: 'The cost of features',
  shared: 'Replicas over a shared store',
  prune: 'Pruning a million marks',
}

export type Part = keyof typeof TITLES

export interface Report {
  /** The figures of this build, and their method. */
  readonly figures: string
  /** Targets, and comparisons with the last release. They are printed, and never saved. */
  readonly targets?: string
}

/** Returns the page with a new text in the section of one part. */
export function replaceSection(page: string, part: Part, text: string): string {
  const heading = `## ${TITLES[part]}\n`
  const sections = page.split(/^(?=## )/m)
  const index = sections.findIndex((section) => section.startsWith(heading))
  if (index === -1) throw new Error(`${PAGE} lacks the heading ${heading}`)
  sections[index] = `${heading}\n${text}`
  return sections.map((section) => `${section.trimEnd()}\n`).join('\n')
}
