declare module 'undici/lib/llhttp/llhttp-wasm.js' {
  /** The parser as a WebAssembly module. */
  const code: Uint8Array
  export default code
}
