// Preloaded into every test file, so that property tests try the same cases in each run. TEST_SEED chooses others.
// The threads and child processes of a test inherit the preload, and do not need it.
if (process.argv[1]?.endsWith('.test.js')) {
  const { default: fc } = await import('fast-check')
  fc.configureGlobal({ seed: Number(process.env.TEST_SEED ?? 1) })
}
