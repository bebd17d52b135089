/**
 * The image's health check. It does not know the proxy's arguments, and the configuration file may have changed since
 * the start. So it finds the admin socket in the kernel's list. A relative path there works, because the check and the
 * proxy have the same working directory.
 */
import { once } from 'node:events'
import { readdir, readFile } from 'node:fs/promises'
import { get } from 'node:http'

const listed = await readFile('/proc/net/unix', 'utf8').catch(() => '')
const paths = Array.from(listed.matchAll(/^(?:\S+ +){7}(.*\/admin\.sock)$/gm), ([, path]) => path)
const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name))
// The proxy shortens a long path through a descriptor of its own.
const sockets = paths.flatMap((path) =>
  path.startsWith('/proc/self/') ? pids.map((pid) => path.replace('self', pid)) : path,
)
// A proxy whose data directory cannot be written has no socket.
const admin = (process.env.FENCING_PROXY_ADMIN || '9901')
  .trim()
  .replace(/^[*:]*(?=\d+$)/, '127.0.0.1:')

for (const socketPath of [...sockets, undefined]) {
  try {
    const [response] = await once(get(`http://${admin}/healthz`, { socketPath }), 'response')
    if (response.statusCode === 200) process.exit(0)
    // Another program may have a socket of this name.
    console.error(`${socketPath ?? admin} responded ${response.statusCode}`)
  } catch (error) {
    // With the host's network, the list also has sockets that this container cannot open.
    console.error(error.message)
  }
}
process.exit(1)
