import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { parse, stringify } from 'yaml'
import { editYaml } from '../../../../src/tools/kubernetes/text/edit.ts'
import { printBlock, printFlow } from '../../../../src/tools/kubernetes/text/print.ts'
import { parseYaml, valueOf } from '../../../../src/tools/kubernetes/text/yaml.ts'

const read = (text: string) => valueOf(parseYaml(text), 'values')
const edit = (text: string, value: unknown) => editYaml(parseYaml(text), value)

test('values are read as kubectl reads them', () => {
  const texts = ['.', 'e2', '_1', '-.', '1.2.3', '12:30', '2026-12-01', '=', '._5', '1e999', '0x']
  assert.deepEqual(read(`[${texts.join(', ')}]`), texts)
  assert.deepEqual(
    read('[1e3, 0o17, 017, 08, -0X1f, 0b11, 1_000, 1., +.5]'),
    [1000, 15, 15, 8, -31, 3, 1000, 1, 0.5],
  )
  assert.deepEqual(read('[y, Off, ~, !!str 1, !!int "3", !!binary aGk=]'), [
    true,
    false,
    null,
    '1',
    3,
    'hi',
  ])
  assert.deepEqual(read('[&b {a: 1}, {a: 2, <<: *b}, {<<: *b, a: 3}, {<<: [*b, {a: 4}]}]'), [
    { a: 1 },
    { a: 1 },
    { a: 3 },
    { a: 1 },
  ])
})

test('invalid YAML that kubectl accepts is accepted', () => {
  assert.deepEqual(read('m:\n  q: "a\nb"\n  f: [\n  a,\n  b\n]\n  i: "x"#c'), {
    m: { q: 'a b', f: ['a', 'b'], i: 'x' },
  })
})

test('escapes in double quotes are read as kubectl reads them', () => {
  const cases: [yaml: string, value: unknown][] = [
    [String.raw`a: "echo \'a\'"`, { a: "echo 'a'" }],
    [String.raw`["\\'", "\\\'", '\', "\'"]`, ["\\'", "\\'", '\\', "'"]],
    [String.raw`"\"\'": "\'"`, { '"\'': "'" }],
    [`a: |\n  "\\'"\nb: x "\\'"\nc: "\\'"`, { a: `"\\'"\n`, b: `x "\\'"`, c: "'" }],
    ['a: "b \\\n\n  \n  c"', { a: 'b \n\nc' }],
  ]
  for (const [yaml, value] of cases) assert.deepEqual(read(yaml), value, yaml)
})

test("a block scalar's sign may stand exactly below its key or dash", () => {
  assert.deepEqual(
    read('m:\n  a: # c\n  |\n    x\n  b:\n\n  # c\n  >-\n    y\n  c:\n  -\n  |2\n     z'),
    {
      m: { a: 'x\n', b: 'y', c: [' z\n'] },
    },
  )
  for (const text of ['m:\n  a:\n |\n    x', 'm:\n  a: 1\n  |\n    x', '- a:\n|\n    x'])
    assert.throws(() => read(text), /not valid YAML/)
})

test('a large ConfigMap may have such a sign for each file', () => {
  const content = `${'x'.repeat(10_000)}\n`
  const files = Array.from({ length: 100 }, (_, i) => `file-${i}`)
  const text = files.map((name) => `  ${name}:\n  |\n    ${content}`).join('')
  const data = Object.fromEntries(files.map((name) => [name, content]))
  assert.deepEqual(read(`data:\n${text}`), { data })
})

test('the content of a block scalar is not repaired, even after a continuation line', () => {
  for (const item of ['k: [1,\n  2]', '"a\nb"']) {
    const { b } = read(`a:\n|\n  x\nb:\n- ${item}\n- |\n k:\n |\n   y\n`) as { b: unknown[] }
    assert.equal(b[1], 'k:\n|\n  y\n')
  }
})

test('content is not repaired if an earlier scalar hides a continuation line', () => {
  for (const scalar of ['|-', '| # c', '|1\n   x']) {
    const text = `m:\n  a:\n  ${scalar}\n  b:\n    - k: "p\nq"\n    - |\n        k:\n        |\n`
    const { m } = read(text) as { m: { b: unknown[] } }
    assert.deepEqual(m.b, [{ k: 'p q' }, 'k:\n|\n'])
  }
})

test('quotes continue after a line that ends with an escaped quote', () => {
  const cases: [quoted: string, value: string][] = [
    ['"p\\"\n  k: q"', 'p" k: q'],
    ["'p''\n  k: q'", "p' k: q"],
    ["'p''\r\n  k: q'", "p' k: q"],
    ["'p''\n# q'", "p' # q"],
    ['"p\\"\nk:\n|\n  q"', 'p" k: | q'],
    ["'p''\nk:\n|\n  q'", "p' k: | q"],
  ]
  for (const [quoted, a] of cases) assert.deepEqual(read(`m:\n  a: ${quoted}\n`), { m: { a } })
})

test('a closing quote, or one outside of quotes, continues nothing', () => {
  const text = `a: ''\nb: 'p'''\nc: "p\\\\"\nd: |\n  'p''\ne: p''\nf: 'q'\n`
  assert.deepEqual(read(text), { a: '', b: "p'", c: 'p\\', d: "'p''\n", e: "p''", f: 'q' })
  assert.equal(read("|\n'p''\n"), "'p''\n")
})

test('another error is not reported as a missing quote', () => {
  assert.throws(() => read("a: @b\nc: 'p''\nk: q'\n"), { message: /reserved/, line: 0 })
  assert.throws(() => read("a: ''\nb: [c\nd: e\n"), { message: /end with a \]/ })
})

test('an unclosed quote at the end of a file is reported on its last line', () => {
  assert.throws(() => read('m:\n  a: "open'), { line: 1, column: 11 })
})

test('an error after such a sign is reported at its own place', () => {
  assert.throws(() => read('a:\n|\n  x\nb: @c\n'), { message: /reserved/, line: 3, column: 4 })
})

test('an edit touches only what changes', () => {
  const cases: [before: string, after: string][] = [
    ['a:   0644 # mode\n\n# end\n', 'a:   0644 # mode\nb: 1\n\n# end\n'],
    ["a:\r\n- 'x'\r\nb: .\r\n", "a:\r\n- w\r\n- 'x'\r\n- z\r\nb: .\r\n"],
    ['a: {b: 1.0,}\nc: [ e2 ]\n', 'a: {b: 1.0, d: "yes",}\nc: [ x, e2 ]\n'],
    ['a: # none\nb:\n', 'a: [1] # none\nb: { c: 1 }\n'],
    ['a: |+\n  text\n\n', 'a: |+\n  text\n\nb: 1\n'],
    ['- a:  1\n- name: x\n  b: 2\n- c:  3\n', '- a:  1\n- c:  3\n'],
    ['a: &l {x: 0x1}\nb: *l\n', 'a: &l {x: 0x1}\nb: { x: 0x1, z: 2 }\n'],
    ['a: &l {x: 0x1}\nb: *l\n', 'a: &l {x: 0x1, z: 2}\nb: { x: 0x1 }\n'],
    ['a: &l {x: 1}\nb:\n  <<: *l\n', 'a: &l {x: 1}\nb:\n  <<: *l\n  x: 2\n'],
  ]
  for (const [before, after] of cases) assert.equal(edit(before, read(after)), after)
})

test('aliases keep their value when their anchor is removed', () => {
  assert.equal(edit('a:\n- &x 010\n- 1\nb: *x\n', { a: [1], b: 8 }), 'a:\n  - 1\nb: 010\n')
})

test('any edit gives the wanted value, without printing the document anew', () => {
  const { tree } = fc.letrec((tie) => ({
    tree: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom(null, 1, 'x', 'a: b', 'two\nlines\n', ''),
      fc.array(tie('tree'), { maxLength: 3 }),
      fc.dictionary(fc.constantFrom('a', 'b', 'name'), tie('tree'), { noNullPrototype: true }),
    ),
  }))
  const style = fc.record({
    indent: fc.constantFrom(2, 4),
    indentSeq: fc.boolean(),
    collectionStyle: fc.constantFrom('any', 'flow'),
  })
  const property = fc.property(tree, tree, style, (before, after, options) => {
    const text = edit(`# kept\n${stringify({ a: before, z: 1 }, options)}`, { a: after, z: 1 })
    assert.deepEqual(parse(text), { a: after, z: 1 })
    assert.match(text, /^# kept/)
  })
  fc.assert(property, { seed: 1, numRuns: 500 })
})

test('printed text means the same in every version of YAML', () => {
  const texts = [
    'yes',
    'n',
    'null',
    '0644',
    '1e3',
    'e2',
    '-e2',
    '--e2',
    '.',
    '12:30',
    '2026-12-01',
    '<<',
    'a:',
    'a #b',
    '-',
    '---',
    '\u0085\u2028',
    '',
  ]
  for (const printed of [printBlock(texts).join('\n'), printFlow(texts)]) {
    for (const value of [read(printed), parse(printed), parse(printed, { version: '1.1' })])
      assert.deepEqual(value, texts)
  }
})
