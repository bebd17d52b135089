import type { Command } from 'commander'

/** Adds the options for the key and TLS of a command that connects to the data port. */
export function addCredentialOptions(command: Command): Command {
  return command
    .option('--key-file <file>', 'a file with your key (default: the key in $FENCING_KEY)')
    .option('--tls-ca <file>', 'the CAs that verify the proxy, in PEM')
    .option('--tls-cert <file>', 'the client certificate, in PEM')
    .option('--tls-key <file>', 'its private key, in PEM')
}
