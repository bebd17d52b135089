/**
 * A command in a store's error works as the error describes it, wherever the proxy shows that error.
 * The error names no path, because the probes show it to other hosts.
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import path from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { CLI } from '../../../support/built.ts'
import { command } from '../../../support/cli/operator.ts'
import { startUpstream, until, write } from '../../../support/harness.ts'
import { SHORT_WAITS, startProgram } from '../../../support/program.ts'
import { startPostgres, WITHOUT_POSTGRES } from '../../../support/stores/postgres/server.ts'

const run = promisify(execFile)

test(
  'the command that status prints grants a missing privilege',
  { skip: WITHOUT_POSTGRES },
  async (t) => {
    const server = await startPostgres(t)
    await server.sql('CREATE ROLE guest LOGIN')
    const url = `postgres://guest@127.0.0.1:${server.port}/postgres`
    const proxy = await startProgram(t, (await startUpstream(t)).url, {
      settings: { ...SHORT_WAITS, store: { type: 'postgres', url, schema: 'jobs' } },
    })
    let printed = ''
    await until(async () => {
      const { output } = await command(proxy, 'status')
      printed = /`fencing-proxy (store schema.*?)`/.exec(output)?.[1] ?? ''
      return printed !== ''
    })
    assert.equal(printed, 'store schema --role ROLE')

    const args = [CLI, ...printed.replace('ROLE', 'guest').split(' ')]
    const elsewhere = { cwd: path.sep }
    await assert.rejects(run(process.execPath, args, elsewhere), {
      stderr: /If the proxy uses PostgreSQL.*the same\s+--config/s,
    })
    const { stdout } = await run(process.execPath, [...args, '--config', proxy.file], elsewhere)
    await server.sql(stdout)
    await run(process.execPath, [CLI, 'store', 'init', '--config', proxy.file])
    await until(async () => (await write(proxy.port, 1)).status === 200)

    await server.sql('REVOKE USAGE ON SCHEMA jobs FROM guest')
    for (const line of [
      'show /jobs/17',
      'show /jobs/18',
      'scopes',
      'scopes --waiting',
      'raise /jobs/18 5',
      'prune /jobs/ --unused-for 30d --below 5 --dry-run',
    ]) {
      const { output } = await command(proxy, line)
      const advice = `\`fencing-proxy ${printed}\` prints with the same --config as the proxy`
      assert.ok(output.replace(/\s+/g, ' ').includes(advice), `${line}: ${output}`)
    }
  },
)
