import { appendFileSync } from 'node:fs'
import http from 'node:http'

/**
 * A legacy API, as a program. All its replicas write to the same database, which here is a file with a
 * line for each thing that happens to a job. It listens on PORT, and knows nothing of tokens.
 */

const DATABASE = '/srv/database/jobs.log'

const record = (event: 'begins' | 'ends', job: string, by: string) =>
  appendFileSync(DATABASE, `${JSON.stringify({ event, job, by })}\n`)

const server = http.createServer((request, response) => {
  const [, kind, job = ''] = (request.url ?? '').split('/')
  let by = ''
  request.setEncoding('utf8')
  request.on('data', (chunk: string) => (by += chunk))
  request.on('end', () => {
    if (kind !== 'jobs' || request.method === 'GET') {
      response.end('fine\n')
      return
    }
    record('begins', job, by)
    // Work takes a while, so that two writes could meet.
    setTimeout(() => {
      record('ends', job, by)
      response.end('done\n')
    }, 5)
  })
})
server.listen(Number(process.env['PORT'] ?? 9000), '0.0.0.0')
process.on('SIGTERM', () => server.close())
