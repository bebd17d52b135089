/**
 * Reads YAML as leniently as libyaml does, because the tools that write and check descriptions use
 * that. Pure.
 */
import {
  CORE_SCHEMA,
  NOT_RESOLVED,
  boolCoreTag,
  floatCoreTag,
  intCoreTag,
  nullCoreTag,
  YAMLException,
  defineMappingTag,
  defineScalarTag,
  defineSequenceTag,
  loadAll,
  mapTag,
  mergeTag,
  seqTag,
} from 'js-yaml'
import { repairYaml } from '../../base/yaml-repair.ts'
import { isMapping } from '../../config/shape.ts'
import { MAX_DEPTH } from './limits.ts'

/**
 * A repeated key replaces the earlier one. A repeated path or `paths` key is merged instead, so
 * that its operations are not lost.
 */
const addPair: typeof mapTag.addPair = (mapping, key, value) => {
  const name = typeof key === 'string' ? key : ''
  const earlier = /^(?:\/|paths$)/.test(name) ? mapTag.get(mapping, name) : undefined
  const merges = isMapping(earlier) && isMapping(value)
  // An unquoted {{template}} has a mapping as its key.
  return mapTag.addPair(
    mapping,
    typeof key === 'object' ? '' : key,
    merges ? { ...earlier, ...value } : value,
  )
}

/** Unknown tags, such as CloudFormation's `!Sub`, are ignored. */
const ANY_TAG = { matchByTagPrefix: true, identify: () => false }

// `finalize` is left out, so that a mapping may contain an alias of itself.
const { create, has, keys, get, identify } = mapTag
const MAPPING = { create, has, keys, get, identify, addPair }

/**
 * Keeps explicitly tagged scalars as text if they use a spelling from YAML 1.1, such as
 * `!!bool yes` and `!!int 1_000`.
 */
const SCALARS = [nullCoreTag, boolCoreTag, intCoreTag, floatCoreTag].map((tag) =>
  defineScalarTag<unknown>(tag.tagName, {
    ...tag,
    resolve: (text, isExplicit, name) => {
      const value = tag.resolve(text, isExplicit, name)
      return value === NOT_RESOLVED && isExplicit ? text : value
    },
  }),
)

export const YAML = {
  schema: CORE_SCHEMA.withTags(
    mergeTag,
    ...SCALARS,
    defineMappingTag(mapTag.tagName, MAPPING),
    defineMappingTag('', { ...MAPPING, ...ANY_TAG }),
    defineSequenceTag('', { ...seqTag, ...ANY_TAG }),
    defineScalarTag('', { resolve: (text) => text, ...ANY_TAG }),
  ),
  json: true,
  maxDepth: MAX_DEPTH,
  maxTotalMergeKeys: 1_000_000,
}

/** The characters that YAML forbids. Prose has them after a wrong conversion from Windows-1252. */
const UNPRINTABLE = /(?![\t\n\r\x85])[\p{Cc}\ufffe\uffff]/gu

/**
 * Returns the documents, and the text that they were parsed from. That text may have been repaired,
 * but has the same line numbers as `text`.
 * @throws YAMLException
 */
export function loadYaml(text: string): { text: string; documents: unknown[] } {
  try {
    return { text, documents: loadAll(text, YAML) }
  } catch (error) {
    if (!(error instanceof YAMLException)) throw error
    const strict = repairYaml(text.replace(UNPRINTABLE, '\ufffd'))
    if (strict === text) throw error
    return { text: strict, documents: loadAll(strict, YAML) }
  }
}
