import type { Socket } from 'node:net'
import { findPeer, hidesProcesses, isListed } from './proc.ts'
import type { Processes } from './processes.ts'
import { portOf } from './transport.ts'

const UNGUARDED =
  'every user of this machine can write through the local URL. "run" cannot tell who connects, because it cannot read the TCP sockets in /proc/self/net.'

const HIDDEN =
  ' /proc is mounted with hidepid, which hides a process that has changed its user. If the command does that, start "run" as that user.'

/**
 * Restricts a random local URL to root, to the user of this process, and to the users of the
 * command's processes. Anyone else could write with this run's token, key and certificate.
 *
 * It judges by the owner of the socket, because the descriptors of a command that has dropped root
 * are hidden in a container.
 */
export class UserGuard {
  readonly #say: (message: string) => void
  #processes: Processes | undefined
  #admitsEveryone = false
  #hasRefused = false

  constructor(say: (message: string) => void) {
    this.#say = say
  }

  /** Admits everyone from now on if the socket tables do not even list the local URL. */
  checkTables(local: URL): void {
    this.#admitsEveryone = !isListed(local.hostname, portOf(local))
    if (this.#admitsEveryone) this.#say(UNGUARDED)
  }

  allow(processes: Processes): void {
    this.#processes = processes
  }

  admits(socket: Socket): boolean {
    if (this.#admitsEveryone) return true
    const uid = findPeer(socket)?.uid
    // The client has already closed the connection, as a check of the port does.
    if (uid === undefined) return false
    if (uid === 0 || uid === process.geteuid?.() || this.#processes?.runAs(uid) === true)
      return true
    if (!this.#hasRefused) this.#say(describeRefusal(uid))
    this.#hasRefused = true
    return false
  }
}

function describeRefusal(uid: number): string {
  const refusal = `the local URL refused a connection of user ${uid}. No process of the command was found that runs as that user.`
  return hidesProcesses() ? refusal + HIDDEN : refusal
}
