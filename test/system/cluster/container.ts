import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'

/**
 * Runs a process as a container: with a root file system, mounts, a user and a network of its own.
 * This needs root, and no image: the machine's own files play the base image, and nothing can change
 * them.
 */
export interface ContainerSettings {
  /** The network namespace. */
  readonly network: string
  readonly command: readonly string[]
  readonly env: Readonly<Record<string, string>>
  readonly workingFolder: string
  readonly mounts: readonly Bind[]
  readonly user: { readonly uid: number; readonly gid: number; readonly groups: readonly number[] }
  readonly readOnly: boolean
  /** The lines of /etc/hosts. */
  readonly hosts: readonly string[]
}

/** Mounts a folder or a file of this machine. */
export interface Bind {
  readonly source: string
  readonly target: string
  readonly readOnly: boolean
}

export interface RunningContainer {
  /** What it wrote so far, line by line. */
  readonly log: string[]
  readonly pid: number
  /** Resolves when it is gone, with its exit code or the signal that ended it. */
  readonly ended: Promise<number | string>
  readonly isOver: () => boolean
  kill(signal: NodeJS.Signals): void
}

/** Mounts, then becomes the command. So the process keeps its number, and gets the signals. */
const SCRIPT = `
set -e
cd "$WORK"
mount --make-rprivate /
mount -t tmpfs tmpfs .
cd "$WORK"
mkdir upper work root
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
mount --rbind /proc root/proc
mount --rbind /dev root/dev
printf '%s\\n' "$HOSTS" >root/etc/hosts
printf '%s' "$MOUNTS" | while IFS='|' read -r source target mode; do
  mkdir -p "root\${target%/*}"
  if [ -d "$source" ]; then mkdir -p "root$target"; else : >>"root$target"; fi
  mount --bind "$source" "root$target"
  [ "$mode" = rw ] || mount -o remount,bind,ro "root$target"
done
mkdir -p "root$FOLDER"
[ "$READ_ONLY" = no ] || mount -o remount,ro root
exec chroot root env -i "$@"
`

export async function runContainer(settings: ContainerSettings): Promise<RunningContainer> {
  const { network, command, env, user, mounts, workingFolder } = settings
  const folder = await mkdtemp(path.join(tmpdir(), 'fencing-proxy-container-'))
  const identity = [
    ...['setpriv', `--reuid=${user.uid}`, `--regid=${user.gid}`, '--no-new-privs'],
    ...[user.groups.length > 0 ? `--groups=${user.groups.join()}` : '--clear-groups'],
    ...['--inh-caps=-all', '--bounding-set=-all'],
  ]
  const child = spawn(
    'ip',
    [
      ...['netns', 'exec', network, 'sh', '-c', SCRIPT, 'container'],
      ...Object.entries({ PATH: process.env['PATH'] ?? '', ...env }).map(([k, v]) => `${k}=${v}`),
      ...[...identity, 'env', '-C', workingFolder, ...command],
    ],
    {
      env: {
        PATH: process.env['PATH'],
        WORK: folder,
        HOSTS: settings.hosts.join('\n'),
        MOUNTS: mounts.map((one) => `${one.source}|${one.target}|${one.readOnly ? 'ro' : 'rw'}\n`).join(''), // prettier-ignore
        FOLDER: workingFolder,
        READ_ONLY: settings.readOnly ? 'yes' : 'no',
      },
      stdio: ['ignore', 'pipe', 'pipe'],
    },
  )
  const log: string[] = []
  for (const stream of [child.stdout, child.stderr]) {
    createInterface(stream).on('line', (line) => log.push(line))
  }
  let isOver = false
  const ended = once(child, 'close').then(async ([code, signal]: unknown[]) => {
    isOver = true
    await rm(folder, { recursive: true, force: true })
    return typeof code === 'number' ? code : String(signal)
  })
  return { log, pid: child.pid ?? 0, ended, isOver: () => isOver, kill: (signal) => void child.kill(signal) } // prettier-ignore
}
