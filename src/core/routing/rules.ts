/** What the routes of a request demand of it. A MOVE or COPY has two routes, and the rules of both apply. Pure. */
import { combineSettleRules, type SettleRule } from '../../base/settle.ts'
import type { Route } from '../../config/config.ts'
import { bufferBytesOf, settleRuleOf, type WaitSettings } from '../../config/settle.ts'
import type { CompiledRoute } from './scope.ts'

/** These keys decide which route and which scopes a request has. All others are rules. */
type MatchKey =
  'path' | 'methods' | 'segments' | 'paths' | 'caseInsensitive' | 'allow' | 'scope' | 'declare'

/**
 * No key is optional, so a new route key does not compile until `combineRules` handles it. `settle` includes
 * `settleAfter`, and the defaults of both. `buffer` is in bytes, and includes its default.
 */
export type Rules = {
  readonly [Key in Exclude<keyof Route, MatchKey | 'settle' | 'settleAfter' | 'buffer'>]: Route[Key]
} & { readonly settle: SettleRule; readonly buffer: number }

export function readRules(settings: WaitSettings, route: Route): Rules {
  const { mode, missingToken, repeat, onTakeover, forwardToken, staleStatus } = route
  // A route without `declare` needs no scope from the client.
  const missingScope = route.declare === undefined ? 'pass' : (route.missingScope ?? 'reject')
  const settle = settleRuleOf(settings, route)
  const buffer = bufferBytesOf(settings, route)
  return {
    mode,
    missingToken,
    missingScope,
    repeat,
    onTakeover,
    forwardToken,
    staleStatus,
    settle,
    buffer,
  }
}

export function combineRules(target: Rules, destination: Rules): Rules {
  const both = [target, destination]
  // A route that only observes refuses nothing, also beside one that enforces.
  const enforcing = both.filter(({ mode }) => mode === 'enforce')
  const refusing = enforcing.length > 0 ? enforcing : both
  const prefer = <Key extends keyof Rules>(among: Rules[], key: Key, value: Rules[Key]) =>
    (among.find((rules) => rules[key] === value) ?? among[0] ?? target)[key]
  return {
    mode: prefer(both, 'mode', 'enforce'),
    missingToken: prefer(refusing, 'missingToken', 'reject'),
    missingScope: prefer(refusing, 'missingScope', 'reject'),
    repeat: prefer(refusing, 'repeat', 'once'),
    onTakeover: prefer(both, 'onTakeover', 'finish'),
    forwardToken: prefer(both, 'forwardToken', 'verbatim'),
    staleStatus: target.staleStatus ?? destination.staleStatus,
    settle: combineSettleRules(target.settle, destination.settle),
    buffer: Math.max(target.buffer, destination.buffer),
  }
}

/**
 * Whether a write is forwarded even if it would be refused. `mode` is that of its routes, and undefined if they are
 * unknown. An unclear write could belong to any route, so it passes only where nothing is enforced.
 */
export function onlyObserves(
  mode: Route['mode'] | undefined,
  all: readonly CompiledRoute[],
): boolean {
  if (mode === 'enforce' || mode === 'observe') return mode === 'observe'
  return all.every(({ config }) => config.mode !== 'enforce')
}
