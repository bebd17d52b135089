/**
 * Runs a command, and then saves the code cache of its bundle.
 *
 *   node recorder.cjs ROOT BUNDLE COMMAND…
 */
const v8 = require('node:v8')
const { load } = require('./loader.cjs')

// A cache fits only the flags that it was written with, and a start reads it before `tuneV8`.
v8.setFlagsFromString = () => undefined

const { run, saveCache } = load(...process.argv.splice(2, 2))
process.on('exit', saveCache)
run()
