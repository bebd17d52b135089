// The launcher that `newest-node` writes preloads a copy of this file, which lies beside it and the addon.
const path = process.getBuiltinModule('node:path')

// The addon in node_modules is compiled for another version of Node.
const ADDON = 'better_sqlite3.node'
const dlopen = process.dlopen.bind(process)
process.dlopen = (module, file, ...flags) =>
  dlopen(module, path.basename(file) === ADDON ? path.join(__dirname, ADDON) : file, ...flags)

// Child processes need the same, whatever environment they get.
process.execPath = path.join(__dirname, 'node')
