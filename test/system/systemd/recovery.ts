/** Recoveries during which systemd retries the start, and a stale worker and a scraper keep sending. */
import assert from 'node:assert/strict'
import { quoted } from '../../../src/base/shell.ts'
import { assertSteps } from '../../docs/transcript.ts'
import { stepsFor } from '../../support/cli/printed-steps.ts'
import { captures } from '../../support/docs/pages.ts'
import type { Lifetime } from '../../support/harness.ts'
import { eventually } from '../kubelet/waiting.ts'
import { BACKUP, RECOVERY, sample, span } from './manual.ts'
import { STALE, type Server } from './server.ts'
import { CONFIG, install } from './service.ts'

const STATE = '/var/lib/private/fencing-proxy'
const BACKUP_FILE = 'fence-backup.db'

/** Takes only the steps that the log of the failed start gives, in their order. */
export async function recoverByLog(server: Server, t: Lifetime): Promise<void> {
  const { advice, afterStep, finish } = await loseMarks(
    t,
    server,
    `echo damaged >${STATE}/fence.db`,
  )
  const [keep, ...steps] = stepsFor(advice)
  const [stop = ''] = captures(keep?.text ?? '', /\(under systemd, (stop [^)]+)\)/g)
  for (const command of [`systemctl ${stop}`, ...steps.flatMap((step) => step.command ?? [])]) {
    const filled = command.replace(/FILE$/, BACKUP_FILE).replace(/ N$/, ` ${server.generation}`)
    await server.type(`sudo ${filled}`)
    await afterStep()
  }
  await finish()
}

/** Loses the whole directory, and reboots and upgrades between the restore and the resume. */
export async function recoverByManual(server: Server, t: Lifetime): Promise<void> {
  const { afterStep, finish } = await loseMarks(t, server, `rm -r ${STATE}`)
  const type = (command: string) =>
    server.type(
      `sudo ${command}`
        .replace('fencing.yaml', `${CONFIG} ${span(RECOVERY, '--data /var')}`)
        .replace('--generation 1', `--generation ${server.generation}`),
    )
  await server.type(span(RECOVERY, 'sudo systemctl stop'))
  await server.type(span(RECOVERY, 'sudo systemctl disable'))
  // Each failed start has created the directory again.
  await server.machine.run(`rm -r ${STATE}`)
  const create = sample(RECOVERY, 'sqlite').replaceAll('data', span(RECOVERY, '/var/lib/private/'))
  await type(`sh -c ${quoted(create)}`)
  await assertSteps(sample(BACKUP, 'restore').replaceAll('data/', '/var/lib/fencing-proxy/'), type)
  await afterStep()
  await server.reboot()
  await install(server, '/new.deb')
  await afterStep()
  const [resume = ''] = captures(sample(RECOVERY, 'resume'), /^\$ (.*)/gm)
  await type(resume)
  await finish()
}

/** Makes a backup that lacks the newest mark, runs `damage`, and waits until a start has failed. */
async function loseMarks(t: Lifetime, server: Server, damage: string) {
  const { run } = server.machine
  await server.type(`sudo fencing-proxy backup --force ${BACKUP_FILE}`)
  const stale = await server.takeOver()
  await run(`systemctl stop fencing-proxy.socket && ${damage}`)
  await run('journalctl --lines 1 --cursor-file /run/cursor && systemctl start fencing-proxy')
  const worker = await keepSending(t, server, 'worker', server.writeCommand(stale, STALE))
  const scraper = await keepSending(
    t,
    server,
    'scraper',
    'curl -o /dev/null http://127.0.0.1:9901/metrics',
  )
  let advice: string | undefined
  await eventually(async () => {
    const log = await run('journalctl --unit fencing-proxy --output cat --cursor-file /run/cursor')
    // systemd keeps restarting the proxy, so the log has the message several times.
    advice = /^fencing-proxy: .*\n(?: .*\n)+?.* start the proxy\.$/m.exec(log)?.[0]
    return advice !== undefined
  }, 'a start has failed')
  server.generation++

  /** A person takes time between two steps, in which a request could start the proxy. */
  const afterStep = async () => {
    await scraper.sendsAgain()
    await worker.sendsAgain()
    await server.assertNoStaleWrite()
  }
  const finish = async () => {
    await server.type(span(RECOVERY, 'sudo systemctl enable'))
    await afterStep()
    await server.assertRefuses(stale)
    await server.takeOver()
    assert.equal(await server.property('fencing-proxy-admin.socket', 'ActiveState'), 'active')
  }
  return { advice: advice ?? '', afterStep, finish }
}

/** Repeats a request in a service, which also starts at a boot. */
async function keepSending(t: Lifetime, server: Server, name: string, command: string) {
  const { run } = server.machine
  const attempts = `/srv/${name}.attempts`
  await server.save(attempts, '')
  await server.save(`/srv/${name}.sh`, `while sleep 2; do ${command}; echo >>${attempts}; done`)
  await server.save(
    `/etc/systemd/system/${name}.service`,
    `[Service]\nExecStart=sh /srv/${name}.sh\n[Install]\nWantedBy=multi-user.target\n`,
  )
  await run(`systemctl enable --now ${name}`)
  t.after(() => run(`systemctl disable --now ${name}`))
  const count = async () => Number(await run(`wc --lines <${attempts}`))
  return {
    /** Waits for the end of a request that begins after this call. */
    async sendsAgain() {
      const before = await count()
      await eventually(async () => (await count()) >= before + 2, `the ${name} has sent again`)
    },
  }
}
