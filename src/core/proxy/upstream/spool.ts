/** Holds buffered request bodies: small ones in memory, and large ones in unlinked files in the data directory. */
import { randomUUID } from 'node:crypto'
import { open, statfs, unlink, type FileHandle } from 'node:fs/promises'
import { join } from 'node:path'
import { free } from './free.ts'

/** Past either limit, a body moves to its file: for each body, and in total. */
export const MEMORY_BYTES = 1024 ** 2
export const ALL_MEMORY_BYTES = 32 * 1024 ** 2

/** A body may always have this much memory, as each connection does. So short ones never depend on the disk. */
const OWN_MEMORY_BYTES = 64 * 1024

/** Chunks stay in memory while they wait for the disk. Past this total, a body that needs the disk is refused. */
export const MAX_MEMORY_BYTES = 128 * 1024 ** 2

/** A chunk counts for at least this much. Otherwise one-byte chunks would need a hundred times the limit. */
const LEAST_CHUNK_BYTES = 1024

/** The files leave this much of the disk free for the store, or a quarter of a smaller disk. */
export const RESERVED_BYTES = 256 * 1024 ** 2

/** The first chunk is small, because it stays in memory while its write waits for a connection. */
const FIRST_READ_BYTES = 4 * 1024
const READ_BYTES = 128 * 1024

/** A body cannot be held. Its client sees the message. */
export class SpoolError extends Error {
  constructor(reason: string, cause?: unknown) {
    super(`The body could not be buffered: ${reason}.`, { cause })
  }
}

/** The memory and the disk that all spools of a proxy share. */
export class SpoolSpace {
  readonly folder: string
  memoryBytes = 0
  fileBytes = 0
  /** How much was written since the free space was last checked. */
  uncheckedBytes = 0
  /** The spools that have a file. */
  readonly onDisk = new Set<Spool>()
  #last: Promise<unknown> = Promise.resolve()

  constructor(folder: string) {
    this.folder = folder
  }

  /**
   * Runs one disk operation at a time. Two bodies therefore cannot both count on the same free space. And a disk that
   * hangs blocks only one of Node's four threads, which also look the upstream's name up.
   */
  enqueue<T>(operation: () => Promise<T>): Promise<T> {
    const result = this.#last.then(operation)
    this.#last = result.catch(() => undefined)
    return result
  }
}

/** One body. It is written completely, and then read once. Its file holds the beginning, and memory the rest. */
export class Spool {
  /** How many bytes were written. */
  bytes = 0
  waitsForDisk = false
  readonly #space: SpoolSpace
  readonly #expectedBytes: number
  readonly #allFileBytes: number
  #chunks: Buffer[] = []
  #file: FileHandle | undefined
  #storedBytes = 0
  #readBytes = 0
  /** Its shares of `#space`. */
  #memoryBytes = 0
  #fileBytes = 0
  #isClosed = false

  /** `expectedBytes` is 0 if the length is unknown. `allFileBytes` limits the files of all spools. */
  constructor(space: SpoolSpace, expectedBytes: number, allFileBytes: number) {
    this.#space = space
    this.#expectedBytes = expectedBytes
    this.#allFileBytes = allFileBytes
  }

  /** Takes the chunk over. Rejects with a `SpoolError`. */
  async write(chunk: Buffer): Promise<void> {
    if (this.#isClosed) return
    this.#chunks.push(chunk)
    this.bytes += chunk.length
    this.#useMemory(this.#memoryBytes + Math.max(chunk.buffer.byteLength, LEAST_CHUNK_BYTES))
    if (this.#memoryBytes <= this.#allowedMemoryBytes) return
    if (this.#space.memoryBytes > MAX_MEMORY_BYTES)
      throw new SpoolError('other uploads use all the memory for buffers')
    await this.#onDisk(() => this.#storeOrDiscard())
  }

  /** The next chunk, which the caller then owns. Undefined at the end. Rejects with a `SpoolError`. */
  async read(): Promise<Buffer | undefined> {
    const file = this.#file
    if (file === undefined || this.#readBytes === this.#storedBytes) return this.#chunks.shift()
    const most = this.#readBytes === 0 ? FIRST_READ_BYTES : READ_BYTES
    const chunk = Buffer.allocUnsafeSlow(Math.min(most, this.#storedBytes - this.#readBytes))
    await this.#onDisk(async () => {
      const { bytesRead } = await file.read(chunk, 0, chunk.length, this.#readBytes)
      if (bytesRead < chunk.length) throw new SpoolError('its file is incomplete')
    })
    this.#readBytes += chunk.length
    return chunk
  }

  /** Gives the memory and the disk space back. May be called at any time, and again. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    for (const chunk of this.#chunks.splice(0)) free(chunk)
    this.#useMemory(0)
    if (this.#fileBytes > 0) void this.#space.enqueue(() => this.#discardFile())
  }

  /** When memory is short, a body that is known to need the disk does not fill its own memory first. */
  get #allowedMemoryBytes(): number {
    if (this.#space.memoryBytes <= ALL_MEMORY_BYTES) return MEMORY_BYTES
    return this.#expectedBytes > OWN_MEMORY_BYTES ? OWN_MEMORY_BYTES / 2 : OWN_MEMORY_BYTES
  }

  /** A body that fails makes room at once. Otherwise all that are queued behind it would fail too. */
  async #storeOrDiscard(): Promise<void> {
    try {
      await this.#store()
    } catch (error) {
      await this.#discardFile()
      throw error
    }
  }

  /** Moves the chunks to the file. Only these count against the total: an announced length reserves nothing. */
  async #store(): Promise<void> {
    if (this.#isClosed) return
    const { folder, fileBytes } = this.#space
    if (!this.#allowsTotal(fileBytes - this.#fileBytes + this.bytes))
      throw new SpoolError('other uploads use all the space for buffers')
    this.#useFile(this.bytes)
    await this.#checkFreeSpace()
    if (this.#file === undefined) {
      const path = join(folder, `buffer-${randomUUID()}`)
      this.#file = await open(path, 'wx+', 0o600)
      await unlink(path)
    }
    const chunks = this.#chunks.splice(0)
    this.#storedBytes += (await this.#file.writev(chunks, this.#storedBytes)).bytesWritten
    for (const chunk of chunks) free(chunk)
    this.#useMemory(0)
    if (this.#storedBytes < this.bytes) throw new SpoolError(DISK_FULL)
  }

  /** A body of known length fails at once if its rest will not fit. Small writes share a check, which is slow. */
  async #checkFreeSpace(): Promise<void> {
    const space = this.#space
    space.uncheckedBytes += this.bytes - this.#storedBytes
    if (this.#file !== undefined && space.uncheckedBytes < MEMORY_BYTES / 2) return
    const rest = Math.max(this.bytes, this.#expectedBytes) - this.#storedBytes
    if ((await spareBytesIn(space.folder)) < rest) throw new SpoolError(DISK_FULL)
    space.uncheckedBytes = 0
  }

  /** After a reload, spools have different limits. The highest one applies to all, until its last file is closed. */
  #allowsTotal(bytes: number): boolean {
    if (bytes <= this.#allFileBytes) return true
    return [...this.#space.onDisk].some((spool) => bytes <= spool.#allFileBytes)
  }

  async #discardFile(): Promise<void> {
    // The content is no longer needed, so a late write error does not matter.
    await this.#file?.close().catch(() => undefined)
    this.#useFile(0)
  }

  async #onDisk(operation: () => Promise<void>): Promise<void> {
    this.waitsForDisk = true
    try {
      await this.#space.enqueue(operation)
    } catch (error) {
      if (error instanceof SpoolError) throw error
      // The message would show the client a path.
      const { code = 'an error' } = error as NodeJS.ErrnoException
      throw new SpoolError(`the proxy's data directory reports ${code}`, error)
    } finally {
      this.waitsForDisk = false
    }
  }

  #useMemory(bytes: number): void {
    this.#space.memoryBytes += bytes - this.#memoryBytes
    this.#memoryBytes = bytes
  }

  #useFile(bytes: number): void {
    this.#space.fileBytes += bytes - this.#fileBytes
    this.#fileBytes = bytes
    if (bytes === 0) this.#space.onDisk.delete(this)
    else this.#space.onDisk.add(this)
  }
}

const DISK_FULL = "the disk of the proxy's data directory has too little free space"

async function spareBytesIn(folder: string): Promise<number> {
  const { bsize, blocks, bavail } = await statfs(folder)
  // A file system without a size limit reports no blocks.
  if (blocks === 0) return Infinity
  return bavail * bsize - Math.min(RESERVED_BYTES, (blocks * bsize) / 4)
}
