/**
 * The rules that routes impose on a request. A MOVE or COPY can match two routes, and the rules of
 * both then apply. Pure.
 */
import { combineSettleRules, type SettleRule } from '../../model/settle.ts'
import type { Route } from '../../config/config.ts'
import { bufferBytesOf, settleRuleOf, type WaitSettings } from '../../config/settle.ts'
import type { CompiledRoute } from './scope.ts'

/** The route settings that determine a request's route and scopes. All other settings are rules. */
type MatchKey =
  'path' | 'methods' | 'segments' | 'paths' | 'caseInsensitive' | 'allow' | 'scope' | 'declare'

type SettleKey = 'settle' | 'settleAfter' | 'noSettleAfter'

/**
 * The rules for a request. No key is optional, so a new route setting does not compile until
 * `combineRules` handles it. `settle` combines the settings of `SettleKey`, and `buffer` is in
 * bytes. The defaults of these settings are already applied.
 */
export type Rules = {
  readonly [Key in Exclude<keyof Route, MatchKey | SettleKey | 'buffer'>]: Route[Key]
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
  // An observing route must cause no refusal, even if the other route enforces.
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
 * Whether a write is forwarded even if enforcing would refuse it. `mode` is the mode of the write's
 * routes. If it is undefined (the routes are unknown) or `pass`, the refused write could belong to
 * any route, so it is forwarded only if no route enforces.
 */
export function onlyObserves(
  mode: Route['mode'] | undefined,
  all: readonly CompiledRoute[],
): boolean {
  if (mode === 'enforce' || mode === 'observe') return mode === 'observe'
  return all.every(({ config }) => config.mode !== 'enforce')
}
