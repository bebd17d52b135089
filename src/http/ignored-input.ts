/**
 * Released versions accept unknown keys in some queries and bodies, such as a cache buster, and
 * programs rely on that. Such input has no effect, and the response header `Fencing-Ignored` lists
 * it. The log records only the endpoint, because a key can be a credential.
 */
import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { Log } from '../base/log.ts'

interface Schema {
  readonly additionalProperties: boolean
  readonly properties: object
}

const MAX_NAMES = 10
const MAX_NAME_LENGTH = 32
const LOG_EVERY_MS = 60_000

const ignored = new WeakMap<FastifyRequest, string[]>()

export function noteIgnored(request: FastifyRequest, name: string): void {
  const names = ignored.get(request) ?? []
  if (names.length < MAX_NAMES) ignored.set(request, [...names, name])
}

/** Removes the unknown keys that the schemas allow, so that no handler passes them on. */
export function dropUnknownKeys(request: FastifyRequest): void {
  const { querystring, body } = (request.routeOptions.schema ?? {}) as Record<
    string,
    Schema | undefined
  >
  if (querystring?.additionalProperties)
    request.query = knownPart(request, querystring, request.query)
  if (body?.additionalProperties) request.body = knownPart(request, body, request.body)
}

function knownPart(request: FastifyRequest, { properties }: Schema, values: unknown): object {
  const known: Record<string, unknown> = {}
  // Some libraries send an empty map as [], or no body as "".
  if (typeof values !== 'object' || values === null || Array.isArray(values)) {
    noteIgnored(request, '(body)')
    return known
  }
  for (const [key, value] of Object.entries(values)) {
    if (Object.hasOwn(properties, key)) known[key] = value
    else noteIgnored(request, key)
  }
  return known
}

export function reportIgnored(app: FastifyInstance, log: Log): void {
  const loggedAt = new Map<string, number>()
  app.addHook('preHandler', (request, reply, done) => {
    const names = ignored.get(request)
    if (names !== undefined && !request.is404) {
      reply.header('Fencing-Ignored', names.map(printable).join(', '))
      const endpoint = `${request.method} ${request.routeOptions.url}`
      const now = performance.now()
      if (now - (loggedAt.get(endpoint) ?? -Infinity) >= LOG_EVERY_MS) {
        loggedAt.set(endpoint, now)
        log.warn(
          { event: 'input_ignored', endpoint },
          'part of a request had no effect; the response header Fencing-Ignored names it',
        )
      }
    }
    done()
  })
}

function printable(name: string): string {
  return name.slice(0, MAX_NAME_LENGTH).replace(/[^\w.()=-]/g, '?')
}
