/** The words for findings about the store and the replicas. */
import type {
  ModesDiffer,
  SettlingAfterCrash,
  SourceUnreadable,
  StoreFailing,
} from '../findings/finding.ts'
import { listNames, readable, sentence, timeLeft } from '../words.ts'
import { atReplica, type Described } from './wording.ts'

export function storeFailing(finding: StoreFailing): Described {
  return {
    title: 'Something is wrong with the fence.',
    text: sentence(`${atReplica(finding)}${readable(finding.trouble, 400)}`),
    advice: [
      {
        what: 'Check the store, and its disk or network.',
        why: 'The log of the proxy has the errors.',
      },
    ],
  }
}

export function unreadable({ kind, replica, trouble }: SourceUnreadable): Described {
  const why = readable(trouble, 300)
  if (kind === 'history_unreadable') {
    return {
      title: 'The history cannot be read.',
      text: `${sentence(atReplica({ replica }) + why)} Findings may be missing.`,
      advice: [
        {
          what: 'Check the disk of the data directory.',
          why: 'The log lines history_warning name the cause.',
        },
      ],
    }
  }
  const address = readable(replica ?? '')
  return {
    title: 'A replica has not reported.',
    text: `${sentence(`The replica ${address} ${why}`)} Its writes are missing here.`,
    advice: [
      {
        what: `Check the replica ${address}.`,
        why: 'If it has died, this ends when the others have evicted it.',
      },
    ],
  }
}

export function modesDiffer(finding: ModesDiffer): Described {
  return {
    title: 'The replicas differ in what they enforce.',
    text: `${listNames(finding.replicas.map((address) => readable(address)))} and this replica do not have the same modes. A replica that does not enforce lets stale writes through.`,
    advice: [
      {
        what: 'Give all replicas the same modes, unmatchedWrites and --observe.',
        why: 'During a rollout, wait for its end.',
      },
    ],
  }
}

export function settlingAfterCrash(finding: SettlingAfterCrash, now: number): Described {
  return {
    title: 'New owners may have to wait.',
    text: `Writes of an earlier run or a dead replica may still take effect. In the scopes that it used, new owners wait for another ${timeLeft(Date.parse(finding.until), now)}.`,
    advice: [
      {
        what: 'Wait, and do not restart the proxy.',
        why: 'A restart does not shorten the wait.',
      },
    ],
  }
}
