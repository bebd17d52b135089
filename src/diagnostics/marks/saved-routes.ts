/** What the history remembers of the routes, so that the next start or reload can find renames. */
import * as z from 'zod'
import { keptRoutes, type Naming } from '../../base/scope-naming.ts'
import type { Config } from '../../config/config.ts'
import { Routes } from '../../core/routing/route.ts'
import { stillApplies, UNRAISED, type Unraised } from './unraised-scopes.ts'

/** The part of the settings that names scopes. */
export interface RouteSettings {
  readonly config: Config
  readonly routes: Routes
  readonly announced: Naming
}

const texts = z.array(z.string())

/** The settings that decide which route and scope a write has. */
const ROUTE = z.object({
  path: z.string(),
  segments: z.record(z.string(), z.string()).optional(),
  methods: texts.optional(),
  scope: z.string().optional(),
  declare: texts.optional(),
  mode: z.enum(['enforce', 'observe', 'pass']),
  paths: z.enum(['strict', 'literal']).optional(),
  caseInsensitive: z.boolean(),
  allow: texts,
})

const DECLARED = z.object({
  digest: z.string(),
  base: z.string(),
  lists: z.array(z.object({ patterns: texts.readonly(), safeFrom: z.int() })).readonly(),
})

/** Times are ms since 1970. */
export const SAVED_ROUTES = z.object({
  /** See `Naming`. */
  names: z.record(z.string(), z.string()),
  declared: z.record(z.string(), DECLARED).optional(),
  /** Missing in what 1.0.4 has saved. */
  routes: z.array(ROUTE).optional(),
  tokenHeader: z.string(),
  /** Writes before this time are ignored, because their token header is no longer read. */
  since: z.int().min(0),
  observing: texts,
  /**
   * By route: until when it was in observe mode. Its earlier writes were not fenced, so renaming
   * their scopes loses no protection.
   */
  observedUntil: z.record(z.string(), z.number()),
  unraised: z.array(UNRAISED).default([]),
})

export type SavedRoutes = z.infer<typeof SAVED_ROUTES>

/** The labels of the routes whose writes may have had other scopes. */
export function changedRoutes(
  before: SavedRoutes | undefined,
  { config, announced }: RouteSettings,
): ReadonlySet<string> {
  // A lease's token is valid only under the name that it was issued for.
  if (config.leases !== undefined) return new Set()
  const kept = before === undefined ? new Set() : keptRoutes(announced, before)
  // A digest does not include the mode.
  const hadScopes = before?.routes && labelsWithScopes(before.routes)
  const isChanged = (label: string) => !kept.has(label) || hadScopes?.has(label) === false
  return new Set([...labelsWithScopes(config.routes)].filter(isChanged))
}

function labelsWithScopes(routes: readonly { path: string; mode: string }[]): Set<string> {
  return new Set(routes.flatMap(({ path, mode }) => (mode === 'pass' ? [] : path)))
}

/** What to save once these settings are in effect. */
export function nextSavedRoutes(
  before: SavedRoutes | undefined,
  { config, announced }: RouteSettings,
  now: number,
): SavedRoutes {
  const tokenHeader = config.token.header.toLowerCase()
  const hasNewHeader = before !== undefined && before.tokenHeader !== tokenHeader
  const observed = Object.fromEntries(before?.observing.map((route) => [route, now]) ?? [])
  const unraised: readonly Unraised[] = hasNewHeader ? [] : (before?.unraised ?? [])
  return {
    names: announced.names,
    declared: announced.declared,
    routes: z.array(ROUTE).parse(config.routes),
    tokenHeader,
    since: hasNewHeader ? now + 1 : (before?.since ?? 0),
    observing: config.routes.flatMap(({ path, mode }) => (mode === 'observe' ? path : [])),
    observedUntil: { ...before?.observedUntil, ...observed },
    unraised: unraised.filter((one) => stillApplies(one, config, now)),
  }
}

/** Undefined if the routes were not saved, or if this version cannot compile them. */
export function compileSavedRoutes({ routes, tokenHeader }: SavedRoutes): Routes | undefined {
  const complete = routes?.map((route) => ({ ...UNUSED, ...route }))
  try {
    return complete && new Routes({ routes: complete, tokenHeader })
  } catch {
    return undefined
  }
}

const UNUSED = { missingToken: 'reject', repeat: 'many' } as const
