/**
 * `npm run hostile`: attacks the built program with clients and an upstream that do anything that
 * sockets allow. Exit codes: 0 the program survived, 1 it did not, 2 the options are wrong.
 */
import { parseArgs } from 'node:util'
import { Fault, run, type Options } from './run.ts'

const USAGE = `Usage: npm run hostile -- [options]

  --seconds N     how long (default: 60)
  --seed N        what chance is made of (default: another one each time)
  --clients LIST  only these clients of the seed, by number, again and again
  --tls           clients and the upstream speak TLS
  --program FILE  the command line of another build (default: dist/cli.js)
  --help          tells this
`

/** Returns undefined for --help. @throws Error that says which option is wrong. */
function readOptions(): Options | undefined {
  const { values } = parseArgs({
    options: {
      seconds: { type: 'string', default: '60' },
      seed: { type: 'string', default: String(Date.now() % 1_000_000) },
      clients: { type: 'string', default: '' },
      program: { type: 'string' },
      tls: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  })
  if (values.help) return undefined
  const number = (text: string) => {
    if (/^[0-9]{1,9}$/.test(text)) return Number(text)
    throw new Error(`not a whole number: "${text}"`)
  }
  return {
    seconds: number(values.seconds),
    seed: number(values.seed),
    clients: values.clients === '' ? [] : values.clients.split(',').map(number),
    program: values.program,
    tls: values.tls,
  }
}

function say(text: string): void {
  process.stderr.write(`${text}\n`)
}

async function hostile(): Promise<number> {
  let options: Options | undefined
  try {
    options = readOptions()
  } catch (error) {
    say(`hostile: ${error instanceof Error ? error.message : String(error)}\n\n${USAGE}`)
    return 2
  }
  if (options === undefined) {
    process.stdout.write(USAGE)
    return 0
  }
  const ends: (() => unknown)[] = []
  const began = performance.now()
  const seconds = () => `${((performance.now() - began) / 1_000).toFixed(1)} s`
  say(`Hostile for ${options.seconds} s, seed ${options.seed}`)
  try {
    await run({ after: (end) => void ends.push(end) }, options, (progress) =>
      say(`${seconds()}: ${progress}`),
    )
    return 0
  } catch (error) {
    if (!(error instanceof Fault)) throw error
    say(`FAULT after ${seconds()}: ${error.message}`)
    return 1
  } finally {
    for (const end of ends.reverse()) await end()
  }
}

process.exit(await hostile())
