/**
 * The commands that only ask a running proxy. They have a smaller bundle, without the proxy, the
 * injector and the stores.
 */
export const CLIENT_COMMANDS = [
  'run',
  'status',
  'scopes',
  'show',
  'history',
  'release',
  'unblock',
  'raise',
  'backup',
  'reload',
]
