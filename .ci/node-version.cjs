/**
 * Ends the process on a Node that is too old. Such a Node may fail to parse the other scripts, so the commands with
 * which a new user begins load this file first, with --require. Keep its syntax old.
 */
const [major, minor] = process.versions.node.split('.').map(Number)

if (major < 20 || (major === 20 && minor < 19)) {
  console.error(
    `This needs Node.js 20.19 or later, and found ${process.version}. Install a newer version and try again.`,
  )
  process.exit(1)
}
