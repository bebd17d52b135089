import assert from 'node:assert/strict'
import { stripVTControlCharacters } from 'node:util'
import { test } from 'node:test'
import fc from 'fast-check'
import stringWidth from 'string-width'
import type { ScopeView } from '../../src/explain/views.ts'
import { historyTable } from '../../src/cli/output/history.ts'
import { cut, type Screen } from '../../src/cli/output/layout.ts'
import { sanitizedJson } from '../../src/cli/output/sanitize.ts'
import { scopeTable, stuckTable } from '../../src/cli/output/scopes.ts'
import { showDiagnosis } from '../../src/cli/output/show.ts'
import { situationOf } from '../../src/explain/scope/situation.ts'
import { historyLinesOf } from '../../src/explain/scope/history-lines.ts'
import { diagnosisOf } from '../../src/explain/scope/diagnosis.ts'
import { BLOCKED, LATE, NOW, SETTINGS } from '../support/explain/fixtures.ts'

/** Clients choose names. Whatever is in them, a terminal shows them, and obeys none. */

/** What plays with terminals and with readers, between ordinary letters. */
// prettier-ignore
const TRICKS = [
  // Escape sequences and control characters.
  '\x1b[2J', '\x1b]0;title\x07', '\x1b]8;;http://evil\x07', '\x9b31m',
  '\x90', '\x7f', '\b', '\r', '\n', '\0', '\t',
  // Characters that are invisible, or change the direction.
  '\u202e', '\u2066', '\u200f', '\u061c', '\u2028',
  '\u200b', '\u200d', '\ufeff', '\u00ad', '\u3164', '\u2800',
  // Unusual Unicode.
  '\ud800', '\u{e0041}', 'e' + '\u0301'.repeat(50), '\u05d0\u05d1', '１７', '任务', '👩‍👩‍👧',
  // Shell syntax.
  '`id`', '$(id)', "'", '\\', ' ', '  ',
]

const name = fc
  .array(
    fc.oneof(fc.constantFrom(...TRICKS), fc.string({ unit: 'binary' }), fc.constant('worker')),
    { maxLength: 12 },
  )
  .map((parts) => parts.join(''))

const screen = fc.record({
  columns: fc.constantFrom(40, 80, 200, undefined),
  colours: fc.boolean(),
})

/** Every text that a client can choose is `text`. */
function named(view: ScopeView, text: string): ScopeView {
  const said = ['scope', 'holder', 'remote', 'client', 'requestId', 'path', 'method']
  return JSON.parse(JSON.stringify(view), (key, value: unknown) =>
    said.includes(key) ? text : value,
  ) as ScopeView
}

/** All that the commands print of a view. */
function printed(view: ScopeView, screen: Screen): string[] {
  const situation = situationOf(view, SETTINGS, NOW)
  const diagnosis = diagnosisOf(view, SETTINGS, NOW)
  return [
    scopeTable(screen)([view, view], NOW),
    stuckTable([situation], screen),
    historyTable(screen, true)(historyLinesOf(view.history), NOW),
    showDiagnosis(view, diagnosis, { statements: [], advice: diagnosis.advice }, {}, screen, NOW),
  ]
}

/** Nothing but what can be seen. Our own colours are no part of the text. */
function assertHarmless(text: string): void {
  const seen = text.replace(/\x1b\[(1|2|22|31|33|39)m/g, '').replaceAll('\n', '')
  const [found] = /(?!\u200e)[\p{C}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]/u.exec(seen) ?? []
  assert.equal(found && found.codePointAt(0)?.toString(16), undefined, JSON.stringify(text))
}

test('no name can send commands to a terminal, hide, turn the text around, or begin a line', () => {
  fc.assert(
    fc.property(name, screen, fc.constantFrom(BLOCKED, LATE), (text, screen, view) => {
      const [hostile, honest] = [named(view, text), named(view, 'w')].map((v) => printed(v, screen))
      for (const [i, output] of (hostile ?? []).entries()) {
        assertHarmless(output)
        // The tables are as long as ever. In sentences, long names take more lines.
        if (i < 3) assert.equal(output.split('\n').length, honest?.[i]?.split('\n').length)
      }
    }),
    { numRuns: 40 },
  )
})

test('no line of a table is wider than the terminal, however wide its letters are', () => {
  fc.assert(
    fc.property(name, fc.constantFrom(40, 80), fc.boolean(), (text, columns, colours) => {
      for (const output of printed(named(LATE, text), { columns, colours }).slice(0, 3)) {
        for (const line of output.split('\n')) {
          assert.ok(stringWidth(line) <= columns, `${stringWidth(line)}: ${line}`)
        }
      }
    }),
    { numRuns: 40 },
  )
})

test('a long name loses its middle, since both ends of a path tell something', () => {
  assert.equal(cut('/jobs/17', 8), '/jobs/17')
  assert.equal(cut('/tenants/acme/jobs/17', 11), '/tena…bs/17')
  assert.equal(cut('任务任务任务任务', 7), '任…务')
  assert.ok(stringWidth(cut('x'.repeat(10_000), 40)) === 40)
})

test('JSON stays the same JSON, but a terminal obeys none of it', () => {
  fc.assert(
    fc.property(fc.array(name), (names) => {
      const json = sanitizedJson(names)
      assertHarmless(json)
      assert.deepEqual(JSON.parse(json), JSON.parse(JSON.stringify(names)))
    }),
  )
})

test('a file gets no colours and whole names', () => {
  const [list = ''] = printed(named(LATE, 'x'.repeat(300)), { columns: undefined, colours: false })
  assert.equal(stripVTControlCharacters(list), list)
  assert.match(list, /x{300}/)
})
