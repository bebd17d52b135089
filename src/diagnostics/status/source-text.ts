/** The words for findings about the store and the replicas. */
import type { Advice } from '../diagnosis/advice.ts'
import { delayIn, type Delay } from '../findings/delays.ts'
import type {
  ModesDiffer,
  SettlingAfterCrash,
  SourceUnreadable,
  StoreFailing,
} from '../findings/finding.ts'
import type { Overview } from '../views.ts'
import { listFirst, readable, sentence, timeLeft } from '../words.ts'
import { atReplica, type Described } from './wording.ts'

const LOOK_AGAIN: Advice = {
  what: 'Look again in a minute.',
  why: 'A restart or a loaded machine can cause this. If it goes on, it needs action.',
}

const DELAYS: Readonly<Record<Delay, { title: string; text: string }>> = {
  stop: { title: 'A proxy is stopping.', text: 'new requests are refused' },
  start: {
    title: 'A proxy is starting.',
    text: 'writes are refused until the store has responded',
  },
  handover: {
    title: 'A proxy is starting.',
    text: 'writes are refused until another process has closed the store',
  },
  slow: {
    title: 'The store is slow.',
    text: 'it has not responded in time, so new owners may have to wait',
  },
}

export function storeFailing(finding: StoreFailing, overview: Overview): Described {
  const where = placeOf(finding, overview)
  const delay = finding.severity === 'action' ? undefined : delayIn(finding.trouble)
  if (delay !== undefined) {
    const { title, text } = DELAYS[delay]
    return { title, text: sentence(where + text), advice: delay === 'stop' ? [] : [LOOK_AGAIN] }
  }
  return {
    title: 'Something is wrong with the fence.',
    text: sentence(where + readable(finding.trouble, 400)),
    advice: [
      {
        what: 'Check the store, and its disk or network.',
        why: 'The log of the proxy has the errors.',
      },
    ],
  }
}

export function unreadable(finding: SourceUnreadable, overview: Overview): Described {
  const { kind, severity, replica, trouble } = finding
  const why = readable(trouble, 300)
  if (kind === 'history_unreadable') {
    const check = {
      what: 'Check the disk of the data directory.',
      why: 'The log lines history_warning name the cause.',
    }
    return {
      title: 'The history cannot be read.',
      text: `${sentence(placeOf(finding, overview) + why)} Findings may be missing.`,
      advice: [severity === 'action' ? check : LOOK_AGAIN],
    }
  }
  const address = readable(replica ?? '')
  const check = {
    what: `Check the replica ${address}.`,
    why: 'If it has died, this ends when the others have evicted it.',
  }
  const wait = {
    what: LOOK_AGAIN.what,
    why: 'The replica may be stopping, or be slow. If it has died, this ends when the others have evicted it.',
  }
  return {
    title: 'A replica has not reported.',
    text: `${sentence(`The replica ${address} ${why}`)} Its writes are missing here.`,
    advice: [severity === 'action' ? check : wait],
  }
}

function placeOf(finding: StoreFailing | SourceUnreadable, { replicas }: Overview): string {
  return atReplica(finding) || (replicas.length > 0 ? 'At this replica, ' : '')
}

export function modesDiffer({ severity, replicas, settings = [] }: ModesDiffer): Described {
  const others = listFirst(replicas.map((address) => readable(address)))
  const what =
    settings.length === 0
      ? 'routes or modes'
      : listFirst(
          settings.map((name) => readable(name)),
          10,
        )
  const align = {
    what: `Give all replicas the same ${what}.`,
    why: 'Also compare their flags, such as --observe, and their environment. fencing-proxy check prints the effective configuration.',
  }
  const finish = {
    what: 'Finish the rollout.',
    why: 'The settings of a replica have just changed. If no other follows within two minutes, this needs action.',
  }
  return {
    title: 'The replicas differ in what they enforce.',
    text: `This replica differs from ${others} in ${what}. One of them can let a write pass that another would refuse.`,
    advice: [severity === 'action' ? align : finish],
  }
}

export function settlingAfterCrash(
  { until, replicas }: SettlingAfterCrash,
  now: number,
): Described {
  const whose =
    replicas === undefined
      ? 'an earlier run or a dead replica'
      : `a silent replica or an earlier run at ${listFirst(replicas.map((address) => readable(address)))}`
  return {
    title: 'New owners may have to wait.',
    text: `Writes of ${whose} may still take effect. In the scopes that it used, new owners wait for another ${timeLeft(Date.parse(until), now)}.`,
    advice: [
      {
        what: 'Wait, and do not restart the proxy.',
        why: 'A restart does not shorten the wait.',
      },
    ],
  }
}
