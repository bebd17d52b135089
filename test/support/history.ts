import { spawnSync } from 'node:child_process'

/** The first release. All later ones descend from it. */
const FIRST = '05c7c57'

const git = (...args: string[]) =>
  spawnSync('git', args, { encoding: 'utf8', env: { ...process.env, LC_ALL: 'C' } })

/** Why git cannot read this project's earlier commits in the current folder, or false. */
export function whyNoHistory(): string | false {
  const { error, status, stdout, stderr } = git(
    'rev-parse',
    '--is-shallow-repository',
    '--show-prefix',
  )
  if (error !== undefined) return 'git is not installed'
  if (stderr.includes('not a git repository')) return 'this folder is not a git clone'
  if (status !== 0) return `git cannot read this clone (${stderr.split('\n')[0]})`
  const [isShallow, prefix] = stdout.split('\n')
  if (prefix !== '') return 'this folder is not a git clone, but lies inside one'
  if (isShallow === 'true') return 'this clone is shallow: git fetch --unshallow'
  return git('cat-file', '-e', FIRST).status !== 0 && 'this repository has another history'
}
