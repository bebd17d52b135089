/** The words about declared names, and about proxies in front. Names are untrusted client input. */
import { sumBy } from '../../base/lists.ts'
import type { NamedWrite, NamesConflict, NameView, UnlistedProxy } from '../findings/finding.ts'
import { ago, andOthers, countOf, listNames, readable, thousands } from '../words.ts'
import type { Described } from './wording.ts'

export interface NameLine {
  readonly writes: string
  readonly name: string
  readonly last: string
}

const MAX_LINES = 20

export function describeNames(names: readonly NameView[], now: number): NameLine[] {
  const listed = names.filter(({ name }) => name !== undefined)
  const hidden = listed.slice(MAX_LINES)
  const others = names.filter(({ name }) => name === undefined)
  // The first of several uses is the latest.
  const describe = (name: string, uses: readonly NameView[]) =>
    uses.slice(0, 1).map(({ until }) => ({
      writes: thousands(sumBy(uses, ({ writes }) => writes)),
      name,
      last: ago(until, now),
    }))
  return [
    ...listed.slice(0, MAX_LINES).flatMap((use) => describe(readable(use.name ?? ''), [use])),
    ...describe(`(${countOf(hidden.length, 'more name')} in status --json)`, hidden),
    ...describe('(other names)', others),
  ]
}

export function namesConflict({ path, earlier, later }: NamesConflict, now: number): Described {
  const describe = (write: NamedWrite) =>
    `${readable(write.method, 20)} under ${nameAll(write)}, ${ago(write.at, now)}`
  return {
    title: 'One path was changed under two names.',
    text: `${readable(path, 80)} got ${describe(earlier)}, and ${describe(later)}. Writes under different names are not fenced against each other. This comes from a sample of the writes, so there may be more such paths.`,
    advice: [
      {
        what: `If the jobs of ${nameAll(later)} and ${nameAll(earlier)} change the same data, use one name for both, or repeat --scope so that one job holds both names.`,
        why: "Otherwise keep them away from each other's paths. This finding ends 26 hours after the last such write.",
      },
    ],
  }
}

function nameAll({ names }: NamedWrite): string {
  return andOthers(readable(names[0] ?? ''), names.length)
}

export function unlistedProxy({ addresses, until }: UnlistedProxy, now: number): Described {
  const who = listNames(addresses.map((address) => readable(address)))
  const isOne = addresses.length === 1
  return {
    title: 'Writes come through a proxy that is not in trustedProxies.',
    text: `${who} sent X-Forwarded-For or Forwarded, for example ${ago(until, now)}. The clients behind it cannot be told apart.`,
    advice: [
      {
        what: `If ${isOne ? `${who} is your proxy, add it` : 'these are your proxies, add them'} to the setting trustedProxies.`,
        why: "Later writes then show each client's own address. No fencing decision depends on it.",
      },
    ],
  }
}
