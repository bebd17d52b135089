/** One self-signed certificate for the proxies and the gateway of a round. */
import { execFile } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import path from 'node:path'
import { promisify } from 'node:util'
import { selfSigned } from '../../../support/certificate.ts'
import type { ClientName } from './settings.ts'

/** `cert`, `key` and `certWithKey` are the paths of PEM files. */
export interface Tls {
  readonly cert: string
  readonly key: string
  readonly certWithKey: string
  /** The variables with which Node, Python, Go and Java trust the certificate. */
  readonly env: NodeJS.ProcessEnv
}

export async function createTls(folder: string, clients: readonly ClientName[]): Promise<Tls> {
  const { file, cert, key } = await selfSigned(folder, 'IP:127.0.0.1')
  const certWithKey = path.join(folder, 'tls.pem')
  await writeFile(certWithKey, cert + key, { mode: 0o600 })
  const env = {
    NODE_EXTRA_CA_CERTS: file,
    SSL_CERT_FILE: file,
    JAVA_TOOL_OPTIONS: clients.includes('java') ? await createTrustStore(folder, file) : undefined,
  }
  return { cert: file, key: path.join(folder, 'tls.key'), certWithKey, env }
}

/** Resolves to the options with which Java uses it. It reads the format JKS without a password. */
async function createTrustStore(folder: string, cert: string): Promise<string> {
  const file = path.join(folder, 'trust.jks')
  const store = ['-keystore', file, '-storetype', 'JKS', '-storepass', 'unused']
  await promisify(execFile)('keytool', ['-importcert', '-noprompt', '-file', cert, ...store])
  return `-Djavax.net.ssl.trustStore=${file}`
}
