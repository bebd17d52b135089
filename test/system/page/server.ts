import { createReadStream } from 'node:fs'
import http from 'node:http'
import path from 'node:path'
import { pipeline } from 'node:stream'
import { fileURLToPath } from 'node:url'
import type { Overview, ScopeView } from '../../../src/explain/views.ts'

/** As `npm run build` leaves it. */
const PAGE = fileURLToPath(new URL('../../../../dist/page/', import.meta.url))

/** Those that the admin port sends with the page. */
export const POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; connect-src 'self'; img-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml',
  '.woff2': 'font/woff2',
}

/** What the admin port would say. Tests change it. */
export interface Said {
  overview: Overview
  scopes: readonly ScopeView[]
}

/** The page, with responses made for a test. */
export function serverOf(said: Said): http.Server {
  return http.createServer((req, res) => {
    const url = new URL(req.url ?? '/', 'http://localhost')
    const json = (status: number, body: unknown) =>
      res
        .writeHead(status, { 'content-type': `application/${status < 400 ? '' : 'problem+'}json` })
        .end(JSON.stringify(body))

    if (url.pathname === '/overview') return void json(200, said.overview)
    if (url.pathname === '/scopes') {
      const text = url.searchParams.get('q') ?? ''
      const scopes = said.scopes.filter(
        ({ scope, holder }) => scope.includes(text) || holder?.includes(text),
      )
      return void json(200, { scopes, next: null, total: said.scopes.length, settlingMs: 0 })
    }
    if (url.pathname.startsWith('/scopes/')) {
      const name = decodeURIComponent(url.pathname.slice('/scopes/'.length))
      const view = said.scopes.find(({ scope }) => scope === name)
      if (view !== undefined) return void json(200, view)
      if (said.overview.trouble !== undefined) {
        const title = 'The store is unavailable'
        return void json(503, { title, status: 503, detail: 'The store does not respond.' })
      }
      return void json(404, {
        title: 'No such scope',
        status: 404,
        detail: 'No mark is recorded for this scope.',
      })
    }

    const file = url.pathname === '/' ? 'index.html' : path.basename(url.pathname)
    const type = TYPES[path.extname(file)] ?? 'text/plain'
    res.setHeader('content-type', type)
    res.setHeader('content-security-policy', POLICY)
    pipeline(createReadStream(path.join(PAGE, file)), res, () => undefined)
  })
}
