/** Fails on a Node.js that the image and the Debian package must not contain. */
const [major, minor] = process.versions.node.split('.').map(Number)

if (major === 24 && minor >= 19 && minor <= 21) {
  console.error(
    `Node.js ${process.versions.node} can abort a process that uses SQLite (https://github.com/nodejs/node/issues/65446). Build with 24.22 or later.`,
  )
  process.exitCode = 1
}
