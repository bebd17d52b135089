/** The options and the errors of the Python, Go and Java workers. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { temporaryFolder } from '../../support/folder.ts'
import { leased } from '../../support/lease/asks.ts'
import { blockScope, startFailingUpstream } from '../../support/lease/blocked.ts'
import { lacking } from '../../support/needs.ts'
import { startProxy } from '../../support/proxy.ts'
import { startUpstream } from '../../support/upstream.ts'
import { recipeFile, startScript, succeeds } from './script.ts'

/** Each program takes triples of a URL, a scope and a takeover timeout in seconds, and prints a result for each. */
const WORKERS = [
  {
    file: 'worker.py',
    command: ['python3'],
    needs: lacking(['/usr/bin/python3'], 'python3'),
    replaces: 'def main():',
    with: `def main():
    for url, scope, seconds in zip(*[iter(sys.argv[1:])] * 3):
        try:
            with Lease(url, scope, holder='"worker" 7', takeover_timeout=int(seconds)) as lease:
                pass
            lease.check()
        except LeaseError as error:
            print(type(error).__name__[len("Lease") : -len("Error")])


def example():`,
  },
  {
    file: 'worker.go',
    command: ['go', 'run'],
    needs: lacking(['/usr/bin/go'], 'golang-go'),
    replaces: 'func main() {',
    with: `func main() {
	causes := map[string]error{
		"Held": ErrLeaseHeld, "Blocked": ErrLeaseBlocked, "Lost": ErrLeaseLost, "Unreachable": ErrUnreachable,
	}
	for args := os.Args[1:]; len(args) > 0; args = args[3:] {
		timeout, _ := time.ParseDuration(args[2] + "s")
		lease, err := Acquire(
			context.Background(), args[0], args[1], time.Minute, 0, WithHolder("\\"worker\\" 7"), WithTakeoverTimeout(timeout),
		)
		if err == nil {
			lease.Release()
			err = lease.Err()
		}
		for name, cause := range causes {
			if errors.Is(err, cause) {
				fmt.Println(name)
			}
		}
	}
}

func example() {`,
  },
  {
    file: 'Worker.java',
    command: ['java'],
    needs: lacking(['/usr/bin/javac'], 'default-jdk-headless'),
    replaces: 'public static void main(',
    with: `public static void main(String[] args) throws InterruptedException {
    for (int i = 0; i < args.length; i += 3) {
      var timeout = Duration.ofSeconds(Long.parseLong(args[i + 2]));
      try {
        var url = URI.create(args[i]);
        var lease = Lease.acquire(url, args[i + 1], TTL, Duration.ZERO, null, "\\"worker\\" 7", timeout);
        lease.close();
        lease.check();
      } catch (IOException e) {
        System.out.println(e.getClass().getSimpleName().replace("Exception", ""));
      }
    }
  }

  static void example(`,
  },
] as const

for (const { file, command, needs: skip, ...change } of WORKERS) {
  test(
    `${file} tells held, blocked, lost and unreachable apart, by its deadline`,
    { skip },
    async (t) => {
      const proxy = await startProxy(t, await startFailingUpstream(t), { leases: {} })
      await leased(proxy.port, { scope: '/jobs/1', ttl: '1h' })
      // It never responds to a request for a lease.
      const silent = await startUpstream(t, ({ method, res }) => method === 'DELETE' && res.end())
      // It ends each wait at once.
      const hasty = await startUpstream(t, ({ method, res }) => {
        res.writeHead(method === 'POST' ? 503 : 410).end('urn:fencing-proxy:problem:lease-busy')
      })
      const folder = await temporaryFolder(t)
      const program = recipeFile(`leases/${file}`, [[change.replaces, change.with]])
      writeFileSync(path.join(folder, file), program)
      await blockScope(proxy.port, '/jobs/2')
      const url = `http://127.0.0.1:${proxy.port}`
      const cases = [
        [url, '/jobs/2', '0'],
        [url, '/jobs/1', '0'],
        [url, '/jobs/3', '0'],
        [silent.url, '/jobs/3', '0'],
        [hasty.url, '/jobs/3', '2'],
      ]
      const env = { GOCACHE: path.resolve('build/go-cache') }
      const output = await succeeds(
        startScript(t, [...command, file, ...cases.flat()], folder, env),
      )
      assert.equal(output, 'Blocked\nHeld\nLost\nUnreachable\nBlocked\n')
      assert.equal(proxy.events('lease_granted').at(-1)?.['holder'], '"worker" 7')
      const preferred = hasty.seen.flatMap(({ headers }) => headers['prefer'] ?? [])
      assert.equal(preferred[0], 'wait=2')
      assert.ok(preferred.length > 1)
    },
  )
}
