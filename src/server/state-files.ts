import { randomUUID } from 'node:crypto'
import { open, readdir, rename, rm, stat, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { asError, isMissing } from '../base/errors.ts'
import { makeFolder } from '../base/folder.ts'
import { readRegularFile } from '../base/regular-file.ts'
import { isOfKind, type StateFile, type StateFiles } from '../core/hold/state-files.ts'

export function stateFilesIn(folder: string): StateFiles {
  return {
    async list(kind) {
      const names = await readdir(folder).catch((error: unknown) => {
        if (isMissing(error)) return []
        throw error
      })
      const files = names.filter((name) => isOfKind(kind, name)).map((name) => read(folder, name))
      return (await Promise.all(files)).flat()
    },
    async write(name, text) {
      await makeFolder(folder)
      await replace(join(folder, name), text)
    },
    touch: (name) => utimes(join(folder, name), new Date(), new Date()),
    remove: (name) => rm(join(folder, name), { force: true }),
  }
}

async function read(folder: string, name: string): Promise<StateFile[]> {
  const path = join(folder, name)
  try {
    const { mtimeMs } = await stat(path)
    return [{ name, text: await readRegularFile(path, { fatal: false }), version: mtimeMs }]
  } catch (error) {
    return isMissing(error) ? [] : [{ name, text: asError(error), version: undefined }]
  }
}

async function replace(path: string, text: string): Promise<void> {
  // Replicas on several machines may share a volume and an address.
  const draft = `${path}.new-${randomUUID()}`
  const file = await open(draft, 'wx', 0o600)
  try {
    await file.writeFile(text)
    await file.sync()
    await rename(draft, path)
  } catch (error) {
    await rm(draft, { force: true })
    throw error
  } finally {
    await file.close()
  }
}
