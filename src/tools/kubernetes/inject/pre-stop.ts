/**
 * Keeps an ordinary (not native) sidecar serving for as long as the app does. Pure.
 *
 * The kubelet stops all ordinary containers at once, but sends each its SIGTERM only after its own
 * preStop hook. Our hook ends when the app stops accepting connections. It is an inline script, so
 * that it works in any version of the image that a Pod pins.
 */
import { POD_ADDRESS, POD_IP_VARIABLE } from './app-address.ts'

/** The part of the grace period that is left for a clean stop, if the app never stops listening. */
const RESERVE_SECONDS = 3

/** Returns the command of the preStop hook. `upstream` is in the syntax of `--upstream`. */
export function waitForApp(upstream: string, graceSeconds: number): string[] {
  const limitMs = Math.max(0, graceSeconds - RESERVE_SECONDS) * 1000
  const script = [
    `setTimeout(process.exit, ${Math.min(limitMs, 2 ** 31 - 1)});`,
    `const poll = () => net.connect(${connectArguments(upstream)}, function () { this.destroy() })`,
    // Only these errors show that the app has stopped. A busy app can cause others.
    `.on('error', (error) => ['ECONNREFUSED', 'ENOENT'].includes(error.code) && process.exit())`,
    `.on('close', () => setTimeout(poll, 250));`,
    'poll()',
  ]
  return ['node', '-e', script.join('\n')]
}

function connectArguments(upstream: string): string {
  if (upstream.startsWith('unix:')) return JSON.stringify(upstream.slice('unix:'.length))
  // Kubernetes does not expand variables in hooks.
  const host = upstream.includes(POD_ADDRESS) ? `process.env.${POD_IP_VARIABLE}` : "'127.0.0.1'"
  return `${upstream.replace(/.*:/, '')}, ${host}`
}
