/** An ESLint rule that lets only the known tables opt out of the formatter. */
import path from 'node:path'

const ROOT = path.resolve(import.meta.dirname, '..')

const isIgnoreComment = ({ value }) => /^[\s*]*prettier-ignore/.test(value)

function isOnOwnLine(sourceCode, { loc }) {
  const before = sourceCode.lines[loc.start.line - 1].slice(0, loc.start.column)
  const after = sourceCode.lines[loc.end.line - 1].slice(loc.end.column)
  return `${before}${after}`.trim() === ''
}

/** What the formatter skips: the outermost node that begins after the comment. */
function findIgnoredNode(sourceCode, comment) {
  const start = sourceCode.getTokenAfter(comment)?.range[0]
  if (start === undefined) return undefined
  let node = sourceCode.getNodeByRangeIndex(start)
  if (node.range[0] !== start) return undefined
  while (node.parent.type !== 'Program' && node.parent.range[0] === start) node = node.parent
  return node
}

/** Whether the node is an array or object literal, or declares one. */
function isTable(node) {
  switch (node?.type) {
    case 'ArrayExpression':
    case 'ObjectExpression':
      return true
    case 'ExportNamedDeclaration':
      return isTable(node.declaration)
    case 'VariableDeclaration':
      return node.declarations.every(({ init }) => isTable(init))
    case 'TSAsExpression':
    case 'TSSatisfiesExpression':
      return isTable(node.expression)
    default:
      return false
  }
}

export const rules = {
  /** The option maps the path of a file to the number of comments that it may have. */
  'ignore-only-tables': {
    meta: {
      type: 'suggestion',
      schema: [{ type: 'object', additionalProperties: { type: 'integer' } }],
      messages: {
        misplaced:
          'prettier-ignore must be on a line of its own, before an array or object literal. Remove it; if the formatted code reads badly, name a value or extract a function',
        tooMany:
          'This file may have {{allowed}} prettier-ignore comments. Remove this one; if the formatted code reads badly, name a value or extract a function. For a real table, raise the count in TABLES in eslint.config.js',
      },
    },
    create: (context) => ({
      Program() {
        const { filename, sourceCode, options } = context
        const allowed = options[0][path.relative(ROOT, filename)] ?? 0
        const comments = sourceCode.getAllComments().filter(isIgnoreComment)
        for (const [i, comment] of comments.entries()) {
          const { loc } = comment
          if (!isOnOwnLine(sourceCode, comment) || !isTable(findIgnoredNode(sourceCode, comment))) {
            context.report({ loc, messageId: 'misplaced' })
          } else if (i >= allowed) {
            context.report({ loc, messageId: 'tooMany', data: { allowed } })
          }
        }
      },
    }),
  },
}
