/** The routine operations, each as the manual describes it. */
import path from 'node:path'
import type { Sidecar } from '../sidecar.ts'
import { clientsWithoutRestart } from './coverage.ts'
import { execute, type Deployment } from './deployment.ts'
import type { Operation } from './settings.ts'
import { downloadDuring, writeOnce, type Stage } from './staged-jobs.ts'

export interface Targets extends Stage {
  readonly deployment: Deployment
}

type Way = 'restart' | 'reload'

export const PERFORM: Record<Operation, (targets: Targets) => Promise<unknown>> = {
  restart: (targets) => restart(targets, targets.random.pick(targets.deployment.sidecars)),
  'rolling-update': (targets) => changeSettings(targets, 'restart'),
  reload: (targets) => changeSettings(targets, 'reload'),
  'name-by-reload': (targets) => addName(targets, 'reload'),
  'name-by-restart': (targets) => addName(targets, 'restart'),
  backup,
  prune,
}

/** Staged jobs prolong a stop. So once each client has had its restart, only half have them. */
function restart(targets: Targets, sidecar: Sidecar): Promise<void> {
  const { round, history, deployment, endpoints, random } = targets
  const perform = () => deployment.restart(sidecar)
  const isStaged = random.chance(0.5) || clientsWithoutRestart(round, history).length > 0
  if (!isStaged) return perform()
  // A gateway is the only endpoint.
  const endpoint = endpoints[deployment.sidecars.indexOf(sidecar)] ?? endpoints[0]
  return downloadDuring(targets, endpoint, perform)
}

async function changeSettings(targets: Targets, way: Way): Promise<void> {
  const { deployment, random } = targets
  deployment.edits.responseTimeout = `${random.between(50, 60)}s`
  deployment.edits.maxConnections = random.between(100, 200)
  // The jobs of a scope never overlap, so a single proxy has no reason to make a write wait. A
  // limit below the longest request turns such a wait into a failure.
  deployment.edits.takeoverTimeout = random.pick(['5s', undefined])
  await rollOut(targets, way)
}

async function addName(targets: Targets, way: Way): Promise<void> {
  const { deployment, locks, append } = targets
  const name = `further${deployment.edits.declare.length}`
  deployment.edits.declare.push(name)
  await rollOut(targets, way)
  append({ kind: 'declared', name })
  await writeOnce(targets, name)
  locks.addName(name)
}

async function rollOut(targets: Targets, way: Way): Promise<void> {
  for (const sidecar of targets.deployment.sidecars) {
    if (way === 'restart') await restart(targets, sidecar)
    else await targets.deployment.reload(sidecar)
  }
}

function backup({ deployment }: Targets): Promise<string> {
  const { folder, store, sidecars } = deployment
  const file = path.join(folder, 'backup')
  if (store?.type === 'postgres') return execute('pg_dump', '--file', file, String(store.url))
  if (store?.type === 'etcd')
    return execute('etcdctl', '--endpoints', String(store.endpoints), 'snapshot', 'save', file)
  return deployment.command(sidecars[0], 'backup', '--force', file)
}

async function prune(targets: Targets): Promise<void> {
  const { round, deployment, locks, random, append } = targets
  // With external tokens, a new scope must have been written within `--unused-for`.
  if (round.leases === 'outside') await writeOnce(targets)
  const { lowestToken } = locks
  const limits =
    lowestToken === undefined ? ['--unused-for=1s'] : ['--unused-for=10s', `--below=${lowestToken}`]
  const sidecar = random.pick(deployment.sidecars)
  try {
    const output = await deployment.command(sidecar, 'prune', '', '--json', ...limits)
    append({ kind: 'pruned', marks: (JSON.parse(output) as { pruned: number }).pruned })
  } catch (error) {
    // The command is right to refuse if a busy machine has delayed it for all of that time.
    if (!String(error).includes('the tokens of new scopes are unknown')) throw error
  }
}
