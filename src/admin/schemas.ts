/**
 * The requests of the admin API. docs/reference/openapi.yaml is generated from them, and from
 * `views.ts`.
 */
import type { preValidationHookHandler } from 'fastify'
import { noteIgnored } from '../http/ignored-input.ts'
import { invalid, NO_INPUT, objectSchema, openSchema } from '../http/json-api.ts'
import { HISTORY_EVENTS, type HistoryEvent } from '../evidence/history/history.ts'

const text = (description: string, maxLength = 4096) => ({ type: 'string', maxLength, description })
const flag = (description: string) => ({ type: 'boolean', default: false, description })
const time = (description: string) => ({ type: 'string', format: 'date-time', description })
const LIMIT = { type: 'integer', minimum: 1, maximum: 1000 }

export const PLAIN_GET = { querystring: openSchema({}) }

export const LIST = {
  querystring: openSchema({
    prefix: { ...text('Only scopes that begin with this text.'), default: '' },
    q: text('A part of the name of a scope or a holder.'),
    waiting: flag('Only scopes in which a client waits.'),
    held: flag('Only scopes with a lease.'),
    after: text('The `next` of the previous page.'),
    limit: { ...LIMIT, default: 100 },
  }),
}

export const HISTORY = {
  querystring: openSchema({
    scope: text('Only entries of this scope.'),
    // Each event costs a separate query.
    event: { type: 'array', items: { type: 'string', enum: HISTORY_EVENTS }, uniqueItems: true },
    text: text('A part of a scope, holder, client name or address, in any letter case.'),
    since: time('Only entries that end at this time or later.'),
    before: time('Only entries that begin before this time.'),
    limit: { ...LIMIT, default: 200 },
  }),
}

/**
 * Removes unknown events from the query, so that they match no entry instead of causing an error.
 */
export const dropUnknownEvents: preValidationHookHandler = (request, _reply, done) => {
  const query = request.query as { event?: string | string[] }
  if (query.event !== undefined) {
    const events = [query.event].flat()
    query.event = HISTORY_EVENTS.filter((event) => events.includes(event))
    for (const event of events)
      if (!query.event.includes(event)) noteIgnored(request, `event=${event}`)
  }
  done()
}

export interface HistoryFilter {
  readonly scope?: string
  readonly event?: readonly HistoryEvent[]
  readonly text?: string
  readonly since?: string
  readonly before?: string
  readonly limit: number
}

const OVERRIDE = {
  scope: { ...text('The scope, exactly as it is listed.'), minLength: 1 },
  lease: text("Refuses the request if the scope's lease has another token than this.", 64),
  // Stored with the mark, where space is limited.
  by: { ...text("The operator's name, for the history.", 128), pattern: '^\\P{C}+$' },
}

export const RELEASE = { querystring: openSchema({}), body: openSchema(OVERRIDE, ['scope', 'by']) }

export const UNBLOCK = {
  querystring: openSchema({}),
  body: openSchema({ scope: OVERRIDE.scope, by: OVERRIDE.by }, ['scope', 'by']),
}

export const RAISE = {
  querystring: openSchema({}),
  body: openSchema({ ...OVERRIDE, token: text('The new mark.', 64) }, ['scope', 'token', 'by']),
}

export const PRUNE = {
  querystring: NO_INPUT,
  body: objectSchema(
    {
      prefix: text('Only scopes that begin with this text.'),
      unusedForMs: {
        type: 'integer',
        minimum: 0,
        description: 'How long ago the mark last rose.',
      },
      below: text(
        'Required with leases off, and refused with leases on: a token, such that no present or future owner of any scope has a lower one.',
        64,
      ),
      dryRun: flag('Only counts.'),
      by: { ...OVERRIDE.by, description: "The operator's name, for the log." },
    },
    ['prefix', 'unusedForMs', 'by'],
  ),
}

export const RELOAD = { querystring: openSchema({}), body: openSchema({}) }

/**
 * Throws for the few times that the format `date-time` allows and `Date` does not, such as leap
 * seconds.
 */
export function timeOf(key: string, value: string): number {
  const ms = Date.parse(value)
  if (Number.isNaN(ms)) throw invalid(`${key} must be a time such as 2026-01-31T12:00:00Z`)
  return ms
}

/**
 * Returns an error if a field of the body is a number, but not a safe integer. The validator
 * converts numbers to strings, but JSON parsing has already turned the token 1.10 into 1.1, and
 * rounded a large token.
 */
export function inexactNumberIn(body: unknown): Error | undefined {
  const isInexact = (value: unknown) => typeof value === 'number' && !Number.isSafeInteger(value)
  const [key] = Object.entries(body ?? {}).find(([, value]) => isInexact(value)) ?? []
  return key === undefined ? undefined : invalid(`${key} must be a string, in quotes`)
}
