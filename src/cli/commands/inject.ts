/** The subcommand `inject`. Streams, signals and exit codes are left to the host. */
import type { Command } from 'commander'
import type { InjectorFlags, Outcome, ServeFlags } from './inject-run.ts'
import { CHECK_COMMAND, DEFAULT_PREFIX } from '../../kubernetes/inject/settings.ts'
import type { RunningWebhook } from '../../kubernetes/webhook.ts'
import type { Log } from '../../base/log.ts'

export interface Host {
  /** This program's version. The injected image has the same, unless a flag names another image. */
  readonly version: string
  /** Reads a file, or standard input for `-`. Rejects if that fails. */
  read(file: string): Promise<string>
  /** Writes the outcome of a command, and exits with its code. */
  finish(outcome: Outcome): void
  log(level: string): Log
  /** Runs the webhook until the process is asked to stop. Resolves when the webhook is closed. */
  serve(start: Promise<RunningWebhook>): Promise<void>
}

const afterHelp = (image: string) => `
Examples:
  fencing-proxy inject -f deployment.yaml --image registry.example.com/${image} | kubectl apply -f -
  ${CHECK_COMMAND}
Exit codes: 0 done (check: no way around the fence found), 1 refused (check: a way around found), 2 usage.`

type FileFlags = InjectorFlags & { readonly file: string }

export function addInjectCommand(program: Command, host: Host): void {
  const image = `fencing-proxy:${host.version}`
  // `inject`, `check` and `serve` have flags of the same names. With positional options, which
  // commander wants at every level, a flag belongs to the command that it follows.
  program.enablePositionalOptions()
  const inject = withInjector(
    program
      .command('inject')
      .description('add the sidecar to every Pod in a manifest whose annotations ask for a fence')
      .enablePositionalOptions()
      // Not a required option: commander would require it for `serve` too.
      .option('-f, --file <file>', 'YAML or JSON; - is standard input')
      .option(
        '--image <image>',
        'the image of the sidecar, from where the nodes can pull it',
        image,
      )
      .addHelpText('after', afterHelp(image)),
  ).action(async ({ file, ...flags }: Partial<FileFlags> & InjectorFlags) => {
    if (file === undefined)
      return inject.error("error: required option '-f, --file <file>' not specified")
    const { runInject } = await import('./inject-run.ts')
    host.finish(await runOnFile(file, host, (text) => runInject(text, flags, file)))
  })

  withInjector(
    inject
      .command('check')
      .description('print every way around the fence in manifests, or in the objects of a cluster')
      .requiredOption('-f, --file <file>', 'YAML or JSON; - is standard input')
      .option('--image <image>', 'the image of the sidecar', image),
  ).action(async ({ file, ...flags }: FileFlags) => {
    const { runInjectCheck } = await import('./inject-run.ts')
    host.finish(await runOnFile(file, host, (text) => runInjectCheck(text, flags, file)))
  })

  withInjector(
    inject
      .command('serve')
      .description('run the admission webhook: /mutate, /validate, /healthz, /metrics over TLS')
      .requiredOption('--image <image>', 'the image of the sidecar')
      .requiredOption('--tls-cert <file>', 'the certificate, in PEM; read again when it changes')
      .requiredOption('--tls-key <file>', 'the private key, in PEM')
      .option('--listen <host:port>', 'the address to listen on', '0.0.0.0:8443'),
  ).action(async (flags: ServeFlags) => {
    const { runInjectServe } = await import('./inject-run.ts')
    await host.serve(runInjectServe(flags, host.log('info')))
  })
}

function withInjector(command: Command): Command {
  return command
    .option('--cpu-request <quantity>', 'of each sidecar, unless an annotation says otherwise')
    .option('--cpu-limit <quantity>')
    .option('--memory-request <quantity>')
    .option('--memory-limit <quantity>')
    .option(
      '--image-pull-secret <name...>',
      "a Secret for the sidecar's image, which every namespace with fenced Pods needs",
    )
    .option('--openshift', 'leave the user of the sidecar to the cluster, as OpenShift requires')
    .option('--prefix <domain>', 'the prefix of annotations and labels', DEFAULT_PREFIX)
    .option(
      '--kubernetes-version <version>',
      'the version of the server, or of the oldest kubelet if that is older;\nwithout it, or before 1.33, sidecars are not native',
    )
}

async function runOnFile(
  file: string,
  host: Host,
  command: (text: string) => Outcome,
): Promise<Outcome> {
  let text: string
  try {
    text = await host.read(file)
  } catch (error) {
    return { code: 2, output: '', messages: [`-f ${file}: ${reasonOf(error)}`] }
  }
  return command(text)
}

function reasonOf(error: unknown): string {
  const remedy = 'give the path of a manifest, or - for standard input'
  const code = error instanceof Error && 'code' in error ? error.code : undefined
  switch (code) {
    case 'ENOENT':
    case 'ENOTDIR':
      return `does not exist; ${remedy}`
    case 'EISDIR':
      return `is a directory; ${remedy}`
    case 'EACCES':
      return 'may not be read by this user; grant read permission, or pipe it in with -f -'
    default:
      return `cannot be read: ${error instanceof Error ? error.message : String(error)}`
  }
}
