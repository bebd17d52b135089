/** The steps of "Running as a service". */
import assert from 'node:assert/strict'
import { quoted } from '../../../src/base/shell.ts'
import { assertSteps } from '../../docs/transcript.ts'
import { captures, read, section } from '../../support/docs/pages.ts'
import { eventually, succeeds } from '../kubelet/waiting.ts'
import { ADOPTION, INSTALL, sample, SERVICE, span } from './manual.ts'
import { ADDRESS, STALE, type Server } from './server.ts'

export const CONFIG = '/etc/fencing-proxy/config.yaml'
const ADMIN_UNIT = '/etc/systemd/system/fencing-proxy-admin.socket'

/** Resolves with the output. */
export function install(server: Server, file: string): Promise<string> {
  // One case installs the same package again.
  const command = span(INSTALL, 'sudo apt install ./').replace(/\S+$/, `--yes --reinstall ${file}`)
  return server.type(command)
}

const SETTINGS = sample(SERVICE, 'config.yaml').replace(/^leases: .*\n|^fence:[^]*/gm, '')

/** Runs a trial with external tokens and the default waits, and stops it. Resolves with a stale token. */
export async function runTrial(server: Server): Promise<string> {
  const trial = sample(ADOPTION, 'serve').replace(' --config fencing.yaml', '')
  await server.type(`sudo systemd-run --unit trial --uid op --same-dir ${trial}`)
  await server.ready()
  const stale = await server.takeOver()
  await server.save(CONFIG, SETTINGS)
  await server.type('sudo systemctl stop trial')
  return stale
}

export async function moveTrial(server: Server, stale: string): Promise<void> {
  await server.type(sample(SERVICE, 'move'))
  await server.type(sample(SERVICE, 'start'))
  await server.ready()
  await assertSteps(sample(SERVICE, 'marks'), (command) => server.type(command))
  await server.assertRefuses(stale)
  await server.type(span(SERVICE, 'sudo fencing-proxy status'))
}

/** Starts the service before the move, and follows the remedy for that. */
export async function startTooEarly(server: Server, stale: string): Promise<void> {
  await server.type('sudo systemctl start fencing-proxy')
  await server.ready()
  assert.equal(await server.write(stale, STALE), 503)
  await assert.rejects(server.type(sample(SERVICE, 'move')), /File exists/)
  for (const name of ['/var/lib/fencing-proxy', span(SERVICE, '/var/lib/private/')])
    await server.type(`sudo mv ${name} ${name}.old`)
}

export async function addAdminSocket(server: Server): Promise<void> {
  const unit = read('deploy/systemd/fencing-proxy-admin.socket')
  const [enable = assert.fail('the unit has no command')] = captures(unit, /^# +(sudo .*)$/gm)
  await server.save(ADMIN_UNIT, unit)
  await server.type(enable)
  await server.type(sample(SERVICE, 'reopen'))
  await server.ready()
}

export async function chooseAddress(server: Server): Promise<void> {
  await server.edit(
    'fencing-proxy.socket',
    sample(SERVICE, 'address').replace('192.0.2.10', ADDRESS),
  )
  server.host = ADDRESS
  await server.type(sample(SERVICE, 'reopen'))
  await server.ready()
}

export async function moveApiToUnixSocket(server: Server): Promise<void> {
  const samples = '/usr/share/doc/fencing-proxy/deploy/unix-socket'
  await server.type(`
    sudo ${span(SERVICE, 'useradd')}
    sudo install -D -t /opt/jobs-api /srv/app.py ${samples}/gunicorn.conf.py
    sudo cp ${samples}/jobs-api.service /etc/systemd/system
    sudo ${span(SERVICE, 'systemctl enable --now jobs-api')}`)
  const [url = ''] = captures(read('deploy/unix-socket/fencing.yaml'), /url: (.*)/g)
  await server.type(`sudo sed -i ${quoted(`s|^upstream: .*|upstream: ${url}|`)} ${CONFIG}`)
  const [group = ''] = captures(read(SERVICE), /(\[Service\]\s+SupplementaryGroups=.*\n)/g)
  await server.edit('fencing-proxy.service', group)
  const steps = section(SERVICE, 'An API on a Unix socket')
  const [restart = ''] = captures(steps, /`(sudo systemctl restart [^`]+)`/g)
  await server.type(restart)
  await server.type('sudo systemctl stop api')
  await eventually(
    () => succeeds(server.machine.run('test -S /run/jobs/api.sock')),
    'the API listens',
  )
}
