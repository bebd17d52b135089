/** What the log knows, `status` knows. The events come from the sources, so a new warning fails until it is accounted for. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import ts from 'typescript'
import type { Finding } from '../../src/explain/findings/finding.ts'
import { captures, filesIn, read } from '../support/docs/pages.ts'

/** If what these warnings say goes on, `status` has this finding. */
const REPORTED: Readonly<Record<string, Finding['kind']>> = {
  store_error: 'store_failing',
  store_missing: 'store_failing',
  session_over: 'store_failing',
  'marks_lost in src/server/events.ts': 'store_failing',
  unclean_start: 'settling_after_restart',
  replica_buried: 'writes_cut_off',
  leader_unreachable: 'replica_unreadable',
  backend_unreachable: 'api_unreachable',
  outcome_unknown: 'writes_failing',
  settle_not_configured: 'settle_not_configured',
  response_timeout: 'response_timeout',
  overdue_write_ended: 'response_timeout',
  barrier_timeout: 'scopes_stuck',
  lease_refused: 'leases_refused',
  write_refused: 'refusals',
  stale_write: 'refusals',
  unissued_write: 'refusals',
  guarantee_check_failed: 'refusals',
  'buffer_failed in src/telemetry/proxy/buffer-condition.ts': 'condition',
  read_refused: 'reads_refused',
  write_cut_off: 'resource_incomplete',
  request_refused: 'invalid_requests',
  'handshake_failed in src/telemetry/proxy/listener.ts': 'invalid_requests',
}

/** Why nothing lasts after these warnings. */
const MOMENTARY: Readonly<Record<string, string>> = {
  store_created: 'The settings allow it. If the store replaces another, marks_lost reports that.',
  scopes_renamed: 'The wait ends by itself. While it lasts, routes_waiting reports it.',
  released_by_hand: 'An operator has just asked for it. If nobody can write, locked_out follows.',
  raised_by_hand: 'An operator has just asked for it. If nobody can write, locked_out follows.',
  unblocked_by_hand: 'An operator has just asked for it, and was told the risk.',
  lease_renewal_failed: 'One holder came too late, and was told so.',
  input_ignored: 'It concerns one request, which has succeeded.',
  request_failed: 'It concerns one request, whose client got an error.',
  lease_failed: 'It concerns one request, whose client got an error.',
  admin_failed: 'It concerns one request, whose client got an error.',
  lines_left_out: 'It only counts lines that are accounted for here.',
}

/** The injector and the other commands have no status. */
const NOT_SERVING = /^src\/(tools\/kubernetes|client|cli\/commands(?!\/serve))\//
/** These files pass their callers' lines on. */
const PASSES_ON = ['src/model/conditions.ts', 'src/telemetry/throttled-log.ts']

const LEVELS = ['warn', 'error', 'fatal']

interface Logged {
  readonly event: string
  readonly file: string
  readonly isCondition: boolean
}

function findWarnings(): Logged[] {
  const files = filesIn('src', '.ts').filter((file) => !NOT_SERVING.test(file))
  // Without the types of dependencies, this takes a fraction of a build.
  const options = { noResolve: true, types: [], lib: ['lib.es2022.d.ts'], strict: true }
  const program = ts.createProgram(files, { ...options, module: ts.ModuleKind.NodeNext })
  const checker = program.getTypeChecker()
  const found: Logged[] = []
  const visit = (node: ts.Node, file: string): void => {
    ts.forEachChild(node, (child) => visit(child, file))
    if (!ts.isCallExpression(node)) return
    const method = ts.isPropertyAccessExpression(node.expression) ? node.expression.name.text : ''
    const callee = node.expression.getText()
    const isCondition = /\bconditions\.raise$/.test(callee)
    const isWarning = LEVELS.includes(method) || /\b(log|refusals)\[/.test(callee)
    const line = node.arguments[isCondition ? 1 : 0]
    if (line === undefined || !(isCondition || isWarning)) return
    const events = eventsIn(checker, line)
    const isPassedOn = PASSES_ON.includes(file)
    assert.ok(events.length > 0 || isPassedOn, `${file}: no known event in ${node.getText()}`)
    found.push(...events.map((event) => ({ event, file, isCondition })))
  }
  for (const file of files) visit(program.getSourceFile(file) ?? assert.fail(file), file)
  return found
}

/** The values that the field `event` of a line can have. None if the types do not list them. */
function eventsIn(checker: ts.TypeChecker, line: ts.Expression): string[] {
  if (ts.isIdentifier(line)) {
    const declaration = checker.getSymbolAtLocation(line)?.valueDeclaration
    const value = declaration && ts.isVariableDeclaration(declaration) && declaration.initializer
    return value ? eventsIn(checker, value) : []
  }
  if (!ts.isObjectLiteralExpression(line)) return []
  return line.properties.flatMap((property) => {
    if (ts.isSpreadAssignment(property)) return eventsIn(checker, property.expression)
    if (property.name.getText() !== 'event') return []
    const type = checker.getTypeAtLocation(
      ts.isPropertyAssignment(property) ? property.initializer : property,
    )
    return (type.isUnion() ? type.types : [type]).flatMap((one) =>
      one.isStringLiteral() ? one.value : [],
    )
  })
}

const warnings = findWarnings()
const ofConditions = new Set(warnings.flatMap((one) => (one.isCondition ? one.event : [])))

test('each warning is a condition, is reported by a finding, or is momentary', () => {
  // The event of a condition is listed with its file, so that no other use of it goes unnoticed.
  const others = warnings
    .filter(({ isCondition }) => !isCondition)
    .map(({ event, file }) => (ofConditions.has(event) ? `${event} in ${file}` : event))
  assert.deepEqual(new Set(others), new Set([...Object.keys(REPORTED), ...Object.keys(MOMENTARY)]))
})

test('the reference marks the event of each condition', () => {
  const listed = captures(read('docs/reference/telemetry.md'), /`(\w+)`†/g)
  assert.deepEqual(new Set(listed), ofConditions)
})
