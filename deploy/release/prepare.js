/**
 * npm's `prepare` script. It builds the program after `npm ci`, for `npm pack`, and for an install
 * from git.
 *
 * A global install from git starts a second npm, which unpacks into the same folder as the first.
 * If they do that at the same time, the install can fail with ENOTEMPTY. So `package.json` lists
 * one small package in `bundleDependencies`, which makes the first npm wait for the second before
 * it unpacks any dependency.
 */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'

const {
  npm_command: command,
  npm_config_global: global,
  npm_config_install_links: copies,
} = process.env

/** During a global install, npm's own commands would also work on the global packages. */
const HERE = ['--global=false', '--prefix', '.']

function fail(message) {
  console.error(message)
  process.exit(1)
}

function npm(...args) {
  const { status } = spawnSync('npm', [...args, ...HERE], {
    // The standard output of `npm pack` is the name of the package.
    stdio: [0, 2, 2],
    // npm refuses this option in a project.
    env: { ...process.env, npm_config_allow_scripts: undefined },
  })
  if (status !== 0) process.exit(status ?? 1)
}

if (existsSync('node_modules/typescript')) {
  npm('run', '--silent', 'build')
} else if (global === 'true') {
  // npm installs no dependencies for this build: https://github.com/npm/cli/issues/8440
  if (copies !== 'true')
    fail(
      'Add --install-links to this command. Without it, npm installs only a link to its temporary clone.',
    )
  npm('ci', '--ignore-scripts', '--include=dev')
  npm('run', '--silent', 'build')
} else if (command === 'pack') {
  fail('The program cannot be built without its development dependencies. Run npm ci first.')
}
