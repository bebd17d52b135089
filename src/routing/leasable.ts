/**
 * Decides which scopes can be leased: those that a route can produce or declares. If one worker could lease
 * `/jobs/17` and another `/jobs/17/`, both would hold "the" lease, and their tokens would never be
 * compared.
 *
 * The check inverts a scope template. It extracts the values from the text and builds a request from
 * them. The route must produce the same text for that request.
 */
import { RE2JS } from 're2js'
import { RequestHeaders } from '../http/headers.ts'
import { declaredScope, segmentsOf, type DeclaredPattern } from './declared.ts'
import type { Routes } from './route.ts'
import { MAX_SCOPE_BYTES, scopeIn, type CompiledRoute, type ScopePart } from './scope.ts'
import { fold } from './shape.ts'
import { ShapeIndex } from './shape-index.ts'
import { TemplateIndex } from './template-index.ts'
import { readPath } from '../http/target.ts'

export class LeasableScopes {
  readonly #routes: () => Routes
  #compiled: Indexes | undefined

  constructor(routes: () => Routes) {
    this.#routes = routes
  }

  /** Built on first use, because most writes do not need them. */
  get #indexes(): Indexes {
    const routes = this.#routes()
    if (this.#compiled?.routes !== routes) {
      const templates = new TemplateIndex(templatesOf(routes), textsOf)
      const patterns = routes.all.flatMap((route) =>
        route.declared.items.map((one) => ({ ...one, route })),
      )
      this.#compiled = { routes, templates, declared: new ShapeIndex(patterns) }
    }
    return this.#compiled
  }

  /** The templates that may produce `text`. */
  #candidates(text: string): Template[] {
    return this.#indexes.templates.candidates(text.normalize('NFC'))
  }

  /** The scope `text`, in the Unicode form that writes use. Undefined if no route produces it. */
  find(text: string): string | undefined {
    for (const template of this.#candidates(text)) {
      const made = madeBy(template, text.normalize('NFC'))
      if (made === undefined) continue
      this.#routes().checkLooseNames(template.route, made.path)
      return made.scope
    }
    return this.#isDeclared(text, () => true) ? text.normalize('NFC') : undefined
  }

  /** Whether a client can declare exactly this scope on a route whose label passes `test`. */
  #isDeclared(text: string, test: (label: string) => boolean): boolean {
    if (Buffer.byteLength(text) > MAX_SCOPE_BYTES) return false
    const scope = text.normalize('NFC')
    return this.#indexes.declared
      .matching(segmentsOf(scope))
      .some(({ route }) => test(route.label) && declaredScope(route.declared, scope) === scope)
  }

  /** Whether a route whose label passes `test` can produce the scope `text`. */
  someRouteOf(text: string, test: (label: string) => boolean): boolean {
    // Many routes can share a scope, so the cheap test comes first.
    const makes = (template: Template) =>
      test(template.route.label) && madeBy(template, text.normalize('NFC')) !== undefined
    return this.#candidates(text).some(makes) || this.#isDeclared(text, test)
  }

  /** The error message for a scope that no route produces, with a suggestion. */
  explain(text: string): string {
    const meant = this.meant(text)
    if (meant !== undefined) return `No write can have this scope. Ask for ${meant}.`
    const made = templatesOf(this.#routes()).map(({ route }) => route.config.scope)
    const declared = this.#routes().all.flatMap(({ config }) => config.declare ?? [])
    const templates = [...new Set([...made, ...declared])]
    if (templates.length === 0)
      return 'No write can have this scope, because no route fences. Add a route first.'
    return `No write can have this scope. The routes make scopes such as ${templates.slice(0, 5).join(', ')}.`
  }

  /** The scope of a write to `text`, read as a path: `jobs/17`, `/jobs/17/`, `/jobs/17/state`. */
  meant(text: string): string | undefined {
    const path = text
      .replace(/^[a-z]+:\/\/[^/]*/i, '')
      .split('/')
      .filter((segment) => segment !== '')
    const spellings = [path, path.map(encode)].map((segments) => `/${segments.join('/')}`)
    for (const target of spellings) {
      const resolution = this.#routes().resolveUpgrade(target, new RequestHeaders([]))
      if (resolution.kind === 'write' && resolution.scope !== undefined) return resolution.scope
    }
    const scope = declaredScope(this.#indexes.declared, `/${path.join('/')}`.normalize('NFC'))
    return scope === undefined ? undefined : this.find(scope)
  }
}

interface Indexes {
  readonly routes: Routes
  readonly templates: TemplateIndex<Template>
  readonly declared: ShapeIndex<DeclaredPattern & { readonly route: CompiledRoute }>
}

interface Template {
  readonly route: CompiledRoute
  /** Matches the whole scope, with a group for each value. Compiled on first use, which is slow. */
  expression?: RE2JS
}

function templatesOf({ all }: Routes): Template[] {
  return all.filter(({ scope }) => scope.length > 0).map((route) => ({ route }))
}

function textsOf({ route: { scope, config } }: Template): string[] {
  const texts = scope.flatMap((part) =>
    part.kind === 'text' ? fold(config, part.text.normalize('NFC')) : [],
  )
  return scope[0]?.kind === 'text' ? texts : ['', ...texts]
}

function invert(route: CompiledRoute): RE2JS {
  const parts = route.scope.map((part) =>
    part.kind === 'text'
      ? RE2JS.quote(fold(route.config, part.text.normalize('NFC')))
      : `(${anyOf(part, route)})`,
  )
  return RE2JS.compile(parts.join(''), RE2JS.DOTALL)
}

/** A pattern that only delimits a value. The value is validated later. */
function anyOf(
  part: Exclude<ScopePart, { kind: 'text' }>,
  { shape, allow }: CompiledRoute,
): string {
  if (part.kind === 'query') return '.+'
  if (part.kind === 'header') return '[^\\s,]+'
  if (part.kind === 'name' && allow.has('/')) return '.+'
  const isLong = part.kind === 'name' && part.name.index === shape.long
  return isLong ? '[^/]+(?:/[^/]+)*' : '[^/]+'
}

/** A request with the values in `text`, and its scope; undefined if the scope is not `text`. */
function madeBy(template: Template, text: string): { path: string; scope: string } | undefined {
  const { route } = template
  const found = (template.expression ??= invert(route)).matcher(text)
  if (!found.matches()) return undefined
  const { shape, allow } = route
  const segments = shape.wanted.map((wanted) => (typeof wanted === 'string' ? wanted : 'x'))
  let span = 1
  const headers: string[] = []
  const query: string[] = []
  const values = route.scope.filter((part) => part.kind !== 'text')
  for (const [i, part] of values.entries()) {
    const value = found.group(i + 1) ?? ''
    if (part.kind === 'host') headers.push('Host', value)
    else if (part.kind === 'header') headers.push(part.name, Buffer.from(value).toString('latin1'))
    else if (part.kind === 'query') query.push(`${encode(part.name)}=${encode(value)}`)
    else {
      const { index, around } = part.name
      segments[index] = `${around?.before ?? ''}${value}${around?.after ?? ''}`
      if (index === shape.long) span = value.split('/').length
    }
  }
  const spelled = segments.map((text, i) =>
    i === shape.long ? text.split('/').map(encode).join('/') : encode(text),
  )
  const target = { path: `/${spelled.join('/')}?${query.join('&')}`, authority: undefined }
  const path = readPath(target.path)
  if ('detail' in path) return undefined
  const isAllowed = path.disputes.every(({ characters }) => characters.every((c) => allow.has(c)))
  const scope = isAllowed && scopeIn(route, span, path, target, new RequestHeaders(headers))
  if (typeof scope !== 'string' || scope.normalize('NFC') !== text) return undefined
  return { path: target.path, scope }
}

const encode = encodeURIComponent
