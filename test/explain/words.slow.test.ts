import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { describe, it } from 'node:test'
import { commandLine } from '../../src/base/command.ts'
import { command, duration, readable, timeLeft, zonedTime } from '../../src/explain/words.ts'
import { NOW, clock } from '../support/explain/fixtures.ts'

describe('words', () => {
  it('give a duration in two units at the most', () => {
    const times = [0, 2_400, 60_000, 380_000, 1_500_000, 7_210_000, 8_100_000, 90_000_000, 3e8]
    assert.deepEqual(
      times.map((ms) => duration(ms)),
      ['1 s', '2 s', '1 min', '6 min 20 s', '25 min', '2 h', '2 h 15 min', '25 h', '3 days'],
    )
  })

  it('give a time by the clock on the wall, and another day by its name', () => {
    const times = [
      clock('03:16'),
      clock('01:10', 1),
      clock('23:59', -1),
      clock('14:05', -11),
      clock('14:05', -400),
    ]
    assert.deepEqual(
      times.map((at) => zonedTime(at, NOW)),
      [
        '03:16 UTC',
        '01:10 UTC tomorrow',
        '23:59 UTC yesterday',
        '14:05 UTC on 3 Jan',
        '14:05 UTC on 10 Dec 2024',
      ],
    )
  })

  it('show no character of a name that would play with the text around it', () => {
    assert.equal(readable('worker\u202e-a\u001b[2J\n\u200b'), 'worker�-a�[2J��')
    assert.equal(readable(`a${'\u0301'.repeat(99)}b`), 'a\u0301\u0301\u0301b')
    assert.equal(readable('/repositories/one/very/long/name/17', 20), '/repositories…ame/17')
    assert.ok(readable('\u{1f600}'.repeat(5_000_000)).length < 200)
  })

  it('make commands that a shell takes as they are meant', () => {
    assert.equal(commandLine(command('release', '/jobs/17')), 'fencing-proxy release /jobs/17')
    assert.equal(commandLine(command('release', '-rf')), "fencing-proxy release -- '-rf'")
    const scopes = [
      '/a b',
      "/it's",
      '/$(id)',
      '/`id`;ls|cat&',
      '~root',
      '/"x"\\',
      '/!!',
      '/*',
      '/ü',
      '#',
      '',
      "/a\u202eb'\\",
      '/\u001b[201~\nid\n',
    ]
    for (const scope of scopes) {
      const script = commandLine(command('show', scope)).replace('fencing-proxy', "printf '%s|'")
      const got = execFileSync('bash', ['-c', script], { encoding: 'utf8' })
      assert.equal(got, `show|${scope}|`)
      assert.doesNotMatch(script, /\p{C}/u)
    }
  })

  it('make commands that run nothing of a name, also in a shell that reads its quotes differently', () => {
    const attempts = ["'&echo ran&#", "\\'&echo ran&#", '"&echo ran&#', '$(echo ran)', '`echo ran`']
    const scopes = attempts.flatMap((text) => [`/a${text}`, `/a\u200b${text}`])
    // On many systems this is dash, which knows no $'…'.
    for (const shell of ['sh', 'bash']) {
      for (const scope of scopes) {
        const script = commandLine(command('release', scope)).replace(
          'fencing-proxy',
          "printf '%s|'",
        )
        const got = execFileSync(shell, ['-c', script], { encoding: 'utf8' })
        assert.doesNotMatch(got, /(?<!echo )ran/, `${shell}: ${script}`)
      }
    }
  })
})

it('a deadline has its duration, and the time zone that applies then', (t) => {
  t.after(() => (process.env['TZ'] = 'UTC'))
  const now = Date.parse('2026-03-29T00:30:00Z')
  const zones = {
    'Europe/Berlin': '03:30 UTC+2',
    'Asia/Kathmandu': '07:15 UTC+5:45',
    'America/St_Johns': '23:00 UTC-2:30',
  }
  for (const [zone, time] of Object.entries(zones)) {
    process.env['TZ'] = zone
    assert.equal(timeLeft(now + 3_600_000, now), `1 h, until ${time}`)
  }
})
