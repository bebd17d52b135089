import assert from 'node:assert/strict'
import { readFileSync, readdirSync } from 'node:fs'

export const read = (file: string) => readFileSync(file, 'utf8')

export function filesIn(folder: string, extension: string): string[] {
  return readdirSync(folder, { encoding: 'utf8', recursive: true })
    .filter((name) => name.endsWith(extension))
    .map((name) => `${folder}/${name}`)
}

/** Every Markdown file of the project. */
export const PAGES = [
  'README.md',
  'CHANGELOG.md',
  ...['.github', 'config', 'deploy', 'docs', 'src', 'test'].flatMap((name) => filesIn(name, '.md')),
]

/** The first group of every match. */
export function captures(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].map(([, group = '']) => group)
}

/** A page without its code blocks, where `#` and `[` mean something else. */
export const prose = (page: string) => read(page).replace(/^```.*?^```$/gms, '')

export const headingsOf = (page: string) => captures(prose(page), /^#+ (.*)$/gm)

/** The anchors that GitHub gives to the headings of a page. */
export function anchorsOf(page: string): string[] {
  return headingsOf(page).map((heading) =>
    heading
      .toLowerCase()
      .replace(/[^\p{L}\p{N}\s_-]/gu, '')
      .replaceAll(' ', '-'),
  )
}

/** The text under a second-level heading. */
export function section(page: string, heading: string): string {
  const sections = read(page).split(/^## /m)
  return (
    sections.find((text) => text.startsWith(`${heading}\n`)) ??
    assert.fail(`${page} lacks ${heading}`)
  )
}

/** The code blocks that are marked `sample=NAME`, in their order, without the indentation of a list item. */
export function samplesOf(text: string): [name: string, block: string][] {
  const matches = text.matchAll(/^( *)```\w+ sample=(\S+)\n(.*?)^\1```$/gms)
  return Array.from(matches, ([, indent = '', name = '', block = '']) => [
    name,
    block.replace(new RegExp(`^${indent}`, 'gm'), ''),
  ])
}

/** Each code span in the first column of the tables, with the second column of its row. */
export function tableEntries(text: string): [name: string, value: string][] {
  return [...text.matchAll(/^\| (`[^|]+) \|([^|]+)\|/gm)].flatMap(([, names = '', value = '']) =>
    captures(names, /`([^`]+)`/g).map((name): [string, string] => [name, value.trim()]),
  )
}
