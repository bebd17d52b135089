/**
 * What a team would write by hand: http-proxy, and one conditional upsert for each write. A newer owner does not
 * wait for older writes. Arguments: its port, the upstream's URL, and the URL of PostgreSQL.
 */
import http from 'node:http'
import httpProxy from 'http-proxy-original'
import pg from 'pg'

const [port, target = '', connectionString] = process.argv.slice(2)
const pool = new pg.Pool({ connectionString, idleTimeoutMillis: 0 })
const proxy = httpProxy.createProxyServer({ target, agent: new http.Agent({ keepAlive: true }) })
proxy.on('error', (_error, req) => req.destroy())

const text = `INSERT INTO marks VALUES ($1, $2)
  ON CONFLICT (scope) DO UPDATE SET mark = excluded.mark WHERE marks.mark <= excluded.mark`

http
  .createServer({ keepAliveTimeout: 75_000 }, (req, res) => {
    const values = [req.url?.split('/')[2], req.headers['fencing-token']]
    pool.query({ name: 'fence', text, values }).then(
      ({ rowCount }) => (rowCount === 1 ? proxy.web(req, res, {}) : res.writeHead(409).end()),
      () => res.writeHead(503).end(),
    )
  })
  .listen(Number(port), '127.0.0.1', () => process.send?.('listening'))
