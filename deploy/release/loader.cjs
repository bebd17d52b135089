/**
 * Runs a bundle of the program with V8's code cache, which saves compiling it. `warm-up.js` writes the cache during the
 * build, and the program never does. V8 ignores a cache of other flags, and before Node 24 of other heap limits.
 */
const { closeSync, fstatSync, openSync, readFileSync, statSync, writeFileSync } = require('node:fs')
const { createRequire } = require('node:module')
const path = require('node:path')
const { pathToFileURL } = require('node:url')
const { Script } = require('node:vm')
const { crc32 } = require('node:zlib')

const CHECKSUM_BYTES = 4

const WRITABLE_BY_OTHERS = 0o022

/**
 * `name` is the bundle's path below the package's `root`. Stack traces show that name, because a cache keeps the name
 * that it was written with.
 */
function load(root, name) {
  const file = path.join(root, name)
  const source = readFileSync(file)
  // The bundle is ASCII. Node keeps a long Latin-1 string outside the heap, with one byte for each character.
  const script = new Script(source.toString('latin1'), {
    filename: name,
    cachedData: readCache(file, source),
  })
  return {
    run: () => script.runInThisContext()(createRequire(file), pathToFileURL(file).href),
    saveCache() {
      const cache = script.createCachedData()
      const content = Buffer.concat([cache, checksumOf(cache, readFileSync(file))])
      writeFileSync(`${file}.cache`, content, { mode: 0o644 })
    },
  }
}

/**
 * V8 runs any cache whose source had the same length, even a damaged one. It also cannot tell apart releases of Node
 * that patch one version of V8, and a cache from another platform can crash it. So the file ends with this checksum.
 */
function checksumOf(cache, source) {
  const checksum = Buffer.alloc(CHECKSUM_BYTES)
  const node = crc32(`${process.version} ${process.platform} ${process.arch}`)
  checksum.writeUInt32BE(crc32(cache, crc32(source, node)))
  return checksum
}

/** A cache is code, so only the bundle's owner may be able to write it. */
function readCache(file, source) {
  let fd
  try {
    fd = openSync(`${file}.cache`)
    const { uid, mode } = fstatSync(fd)
    if (uid !== statSync(file).uid || (mode & WRITABLE_BY_OTHERS) !== 0) return undefined
    const content = readFileSync(fd)
    const cache = content.subarray(0, -CHECKSUM_BYTES)
    return checksumOf(cache, source).equals(content.subarray(-CHECKSUM_BYTES)) ? cache : undefined
  } catch {
    // The program only starts more slowly.
    return undefined
  } finally {
    if (fd !== undefined) closeSync(fd)
  }
}

module.exports = { load }
