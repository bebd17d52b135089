import { MessageChannel } from 'node:worker_threads'

/** A closed port takes over what is sent through it, and drops it. */
const { port1: nowhere } = new MessageChannel()
nowhere.close()

/**
 * Frees the memory of a buffer at once. Nobody may need it any more, nor may the kernel still have to read it.
 *
 * Otherwise V8 would look through the whole heap for garbage each time that some dozen megabytes have passed
 * through this process. That takes longer than to pass them on.
 */
export function free({ buffer, byteLength }: Buffer): void {
  // Small buffers share their memory.
  if (byteLength === buffer.byteLength) nowhere.postMessage(undefined, [buffer as ArrayBuffer])
}
