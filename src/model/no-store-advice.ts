/** What to do about a proxy without a store. The start message, the log and `status` share it. */
import type { Command, Line } from '../base/command.ts'
import type { Case, Step } from '../base/explanation.ts'

export const WHY_NO_STORE =
  'A first start and a lost store look the same, and a new store would let stale writes pass.'

const INIT: Command = { name: 'store init' }

export const RESUME: Command = { name: 'store resume', rest: '--generation N' }

/** Ends a sentence that begins with "run". */
export const RESUME_IN_LINE: Line = [
  '"',
  RESUME,
  '", with N above the generation of every token so far',
]

/** For the log, where an entry is one line. */
export const NO_STORE_REMEDY: Line = [
  'If this API has never been fenced, run "',
  INIT,
  '". If its current store is elsewhere, correct the setting or mount the volume, and restart the proxy. If the store is lost, run ',
  ...RESUME_IN_LINE,
]

export function noStoreCases(): Case[] {
  return [
    {
      condition: 'If this API has never been fenced',
      steps: [
        {
          text: "Create the store, in the proxy's directory and environment. A running proxy finds it by itself:",
          command: INIT,
        },
      ],
    },
    {
      condition: 'Or, if its store is elsewhere, and no proxy has run on another one since',
      steps: [{ text: 'Correct the setting or mount the volume, and restart the proxy.' }],
    },
    {
      condition: 'Otherwise, the store is lost',
      steps: [
        ...generationSteps(),
        {
          text: "In the proxy's directory and environment, create a store that locks old owners out:",
          command: RESUME,
        },
      ],
    },
  ]
}

/** The steps before any command that takes `--generation N`. */
export function generationSteps(): Step[] {
  return [
    {
      text: 'Choose a generation N above that of every token so far: 1 if all were plain numbers. It cannot be lowered.',
    },
    {
      text: 'Workers with external tokens need it, but only for new locks. Raise token.max to generation N if it is set.',
    },
  ]
}
