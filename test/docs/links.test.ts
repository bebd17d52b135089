import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { captures, PAGES, read } from './pages.ts'

/** A page without its code blocks, where `#` and `[` mean something else. */
const prose = (page: string) => read(page).replace(/^```.*?^```$/gms, '')

/** The anchors that GitHub gives to the headings of a page. */
function anchorsOf(page: string): string[] {
  return captures(prose(page), /^#+ (.*)$/gm).map((heading) =>
    heading
      .toLowerCase()
      .replace(/[^\p{L}\p{N}\s_-]/gu, '')
      .replaceAll(' ', '-'),
  )
}

/** The files and anchors of this project that a page links to or embeds. */
function linksOf(page: string): { file: string; anchor: string | undefined }[] {
  return captures(prose(page), /(?:\]\(| src(?:set)?=")(?!https?:)([^)"]+)/g).map((link) => {
    const [target = '', anchor] = link.split('#')
    return { file: target === '' ? page : path.join(path.dirname(page), target), anchor }
  })
}

test('every link leads to a file, and to a heading in it', () => {
  for (const page of PAGES) {
    for (const { file, anchor } of linksOf(page)) {
      assert.ok(existsSync(file), `${page} links to ${file}`)
      if (anchor === undefined) continue
      assert.ok(anchorsOf(file).includes(anchor), `${page} links to ${file}#${anchor}`)
    }
  }
})

test('every repository path that a page names exists', () => {
  for (const page of PAGES) {
    for (const file of captures(
      prose(page),
      /`((?:\.ci|config|deploy|docs|src|test)\/[\w./-]*)`/g,
    )) {
      assert.ok(existsSync(file), `${page} names ${file}`)
    }
  }
})

test('the README leads to every page', () => {
  const found = new Set(['README.md'])
  for (const page of found) {
    for (const { file } of linksOf(page)) if (file.endsWith('.md')) found.add(file)
  }
  assert.deepEqual(found, new Set(PAGES))
})
