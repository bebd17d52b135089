import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { symlink, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { CronJob } from 'kubernetes-models/batch/v1'
import { parse } from 'yaml'
import { SCOPE, startFence, startRun } from '../../tools/run/wrapper.ts'
import { captures, read, section } from '../../support/docs/pages.ts'
import { CLI } from '../../support/built.ts'
import { freePort } from '../../support/free-port.ts'
import { temporaryFolder } from '../../support/folder.ts'
import { until } from '../../support/poll.ts'
import { startProxy } from '../../support/proxy.ts'
import { lacking } from '../../support/needs.ts'

/** `run` as its page describes it. */

const skip = lacking(['/usr/bin/curl', '/usr/bin/python3'], 'curl python3')
const GUNICORN = '/usr/bin/gunicorn'
const DJANGO = '/usr/lib/python3/dist-packages/django'
const execute = promisify(execFile)

function sample(name: string): string {
  return (
    captures(
      read('docs/workers/run.md'),
      new RegExp(`^\`\`\`\\w+ sample=${name}\\n(.*?)^\`\`\`$`, 'gms'),
    )[0] ?? assert.fail(name)
  )
}

/** A folder with the program and the file `result`, as options for `execute`. */
async function prepareJob(t: TestContext) {
  const cwd = await temporaryFolder(t)
  await symlink(CLI, path.join(cwd, 'fencing-proxy'))
  await writeFile(path.join(cwd, 'result'), 'done')
  return { cwd, env: { PATH: `${cwd}:${path.dirname(process.execPath)}:/usr/bin:/bin` } }
}

const COMMANDS = {
  first: () => ['sh', '-c', sample('first')],
  address: () => ['sh', '-c', sample('address')],
  cron() {
    // The job's folder and this Node's folder stand in for an installation in /usr/local/bin.
    const script = sample('cron')
      .replace('PATH=/usr/local/bin', `PATH="$PWD:${path.dirname(process.execPath)}"`)
      .replace(/^([\d*]+ ){5}/m, '')
    return ['env', 'PATH=/usr/bin:/bin', 'sh', '-c', script]
  },
  wait: () => [
    'fencing-proxy',
    'run',
    '--url=http://127.0.0.1:8080',
    `--scope=${SCOPE}`,
    'bash',
    '-c',
    sample('wait').replace('seq 1000', 'cat result').replace('gzip', 'cat'),
  ],
  CronJob() {
    const job = new CronJob(parse(sample('cronjob')) as CronJob)
    job.validate()
    const { command = [], args = [] } =
      job.spec?.jobTemplate.spec?.template.spec?.containers[0] ?? {}
    return [...command, ...args]
  },
}

for (const [name, command] of Object.entries(COMMANDS)) {
  test(`the ${name} sample writes under a lease`, { skip }, async (t) => {
    const { url, upstream } = await startFence(t)
    const [program = '', ...args] = command().map((word) => word.replace(/http:\/\/[\w.:-]+/, url))
    await execute(program, args, await prepareJob(t))
    assert.deepEqual(
      upstream.seen.map(({ body, headers }) => [body, headers['fencing-token']]),
      [['done', '1']],
    )
  })
}

const commandOf = (name: string) =>
  captures(sample(name), /^(?:[\d*]+ ){5}(.*)$/gm)[0] ?? assert.fail(name)

describe('cron jobs that start while the proxy is down', { skip }, () => {
  /** Starts the proxy when every machine has failed to reach it. */
  async function runOn(t: TestContext, machines: number, command: string) {
    const [port, options] = [await freePort(), await prepareJob(t)]
    const script = command.replace('proxy-host:8080', `127.0.0.1:${port}`)
    const jobs = Array.from({ length: machines }, () => spawn('sh', ['-c', script], options))
    const ended = Promise.all(jobs.map((job) => once(job, 'close')))
    await Promise.all(jobs.map(({ stderr }) => once(stderr, 'data')))
    const leases = { maxTtlMs: 86_400_000 }
    const { upstream } = await startFence(t, { leases, listen: { host: '127.0.0.1', port } })
    await ended
    return { codes: jobs.map(({ exitCode }) => exitCode), writes: upstream.seen.length }
  }

  test('run on one machine', async (t) => {
    assert.deepEqual(await runOn(t, 1, commandOf('cron')), { codes: [0], writes: 1 })
  })

  test('exit with 69 without --wait', async (t) => {
    const command = commandOf('cron').replace(/--wait \w+/, '')
    assert.deepEqual(await runOn(t, 1, command), { codes: [69], writes: 0 })
  })

  test('run once on two machines', async (t) => {
    assert.deepEqual(await runOn(t, 2, commandOf('cron-machines')), { codes: [0, 0], writes: 1 })
  })

  test('run on both of two machines if the job fails', async (t) => {
    const command = commandOf('cron-machines').replace(/ -- (.*)/, " -- sh -c '$1 && false'")
    assert.deepEqual(await runOn(t, 2, command), { codes: [1, 1], writes: 2 })
  })
})

test('a program gets the host and the port apart, or a login in its URL', { skip }, async (t) => {
  const { url, upstream } = await startFence(t)
  const text = section('docs/workers/run.md', 'The local URL')
  const [host, port, login = ''] = captures(text, /`("[^`]+")`/g)
  const job = await prepareJob(t)
  for (const target of [`${host}:${port}`, login]) {
    const script = sample('address')
      .replace('http://127.0.0.1:8080', url)
      .replace('"$address/', () => `${target}"/`)
    await execute('sh', ['-c', script], { ...job, env: { ...job.env, PASSWORD: 'p%40ss' } })
  }
  assert.deepEqual(
    upstream.seen.map(({ headers }) => [headers['fencing-token'], headers.authorization]),
    [
      ['1', undefined],
      ['2', `Basic ${btoa('alice:p@ss')}`],
    ],
  )
})

test('the sample with two APIs writes to each under its own lease', { skip }, async (t) => {
  const [jobs, files] = [await startFence(t), await startFence(t)]
  const script = sample('two-apis')
    .replace('http://jobs-api', jobs.url)
    .replace('http://files-api', files.url)
  const { stderr } = await execute('sh', ['-c', script], await prepareJob(t))
  assert.equal(stderr, '')
  assert.deepEqual(
    [jobs, files].map(({ upstream }) =>
      upstream.seen.map(({ headers }) => headers['fencing-scope']),
    ),
    [[SCOPE], ['/jobs/18']],
  )
})

test(
  'Django on gunicorn reads the body of the wait sample, but not that of curl -T -',
  { skip: skip || lacking([GUNICORN, DJANGO], 'gunicorn python3-django') },
  async (t) => {
    const port = await freePort()
    const flags = ['--bind', `127.0.0.1:${port}`, '--chdir', 'test/system/run']
    const gunicorn = spawn(GUNICORN, [...flags, 'django_length:application'], {
      env: { PYTHONDONTWRITEBYTECODE: '1' },
    })
    t.after(() => gunicorn.kill())
    let log = ''
    gunicorn.stderr.on('data', (chunk: Buffer) => (log += chunk.toString()))
    await until(() => log.includes('Listening at'))
    const proxy = await startProxy(t, `http://127.0.0.1:${port}`, { leases: {} })
    const script = `${COMMANDS.wait().at(-1) ?? ''}
      cat result | curl -fsST - "$FENCING_URL${SCOPE}"`
    const url = `--url=http://127.0.0.1:${proxy.port}`
    const args = ['run', url, `--scope=${SCOPE}`, 'bash', '-c', script]
    const { stdout } = await execute('fencing-proxy', args, await prepareJob(t))
    assert.equal(stdout, '4 bytes\n0 bytes\n')
  },
)

test(
  '--http-proxy fences a script that has the proxy’s URL, in several scopes',
  { skip },
  async (t) => {
    const { url, upstream } = await startFence(t)
    const flags = ['--http-proxy', '--scope', '/jobs/18']
    await startRun(t, url, flags, `curl -fsSd x ${url}/jobs/{17,18}`, {
      no_proxy: 'localhost,127.0.0.1',
    }).exits(0)
    assert.deepEqual(
      upstream.seen.map(({ headers }) => headers['fencing-scope']),
      [SCOPE, '/jobs/18'],
    )
  },
)

test(
  'in a terminal, /dev/tty works, Ctrl-C arrives once, and fg resumes after Ctrl-Z',
  { skip },
  async (t) => {
    const { url } = await startFence(t)
    const wrapper = [process.execPath, CLI, 'run', '--url', url, '--scope', SCOPE, '--']
    const { stdout } = await execute(
      '/usr/bin/python3',
      ['test/system/run/terminal.py', ...wrapper],
      { timeout: 60_000 },
    )
    assert.match(stdout, /code 41> /)
  },
)
