import { userInfo } from 'node:os'

/** The operator's name, for the log and the history. */
export function userOf(env: NodeJS.ProcessEnv): string {
  const invoker = env['SUDO_USER']
  let user: string
  try {
    user = userInfo().username
  } catch {
    // In a container, the user often has no name.
    user = `uid ${process.getuid?.()}`
  }
  return invoker === undefined ? user : `${invoker} (as ${user})`
}
