// Lets an API listen on a Unix socket. app.js exports the API's server. With Express:
// export const server = http.createServer(app)
import { rmSync } from 'node:fs'
import { server } from './app.js'

const SOCKET = '/run/jobs/api.sock'

// A process that was killed leaves its socket behind.
rmSync(SOCKET, { force: true })
// Only the user and the group may open the socket.
process.umask(0o007)
server.listen(SOCKET)

// Let the requests in flight finish.
process.once('SIGTERM', () => server.close())
