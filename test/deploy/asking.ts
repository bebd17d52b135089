import type { Pod } from '../../src/tools/kubernetes/model/pod.ts'
import { KEYS, WRITTEN } from '../../src/tools/kubernetes/inject/settings.ts'

export const podWith = (
  annotations?: Record<string, string>,
  labels?: Record<string, string>,
): Pod => ({
  metadata: { name: 'web', ...(annotations && { annotations }), ...(labels && { labels }) },
  spec: { containers: [{ name: 'app', image: 'app' }] },
})

const key = 'fencing-proxy.io/inject'

/** Pods, and whether they ask for a fence. */
export const CASES: [what: string, pod: Pod, asks: boolean][] = [
  ['no annotations', podWith(), false],
  ['other keys', podWith({ a: 'b' }, { c: 'd' }), false],
  ['inject: "false"', podWith({ [key]: 'false' }), false],
  [
    'inject: "false" beside a misspelt key',
    podWith({ [key]: 'false', 'fencing-proxy.io/scpoe': '/a' }),
    false,
  ],
  ['inject: "true"', podWith({ [key]: 'true' }), true],
  ['inject: "False"', podWith({ [key]: 'False' }), false],
  ['inject: " no"', podWith({ [key]: ' no' }), false],
  ['the label alone, as "True"', podWith(undefined, { [key]: 'True' }), true],
  ['an inject that is neither', podWith({ [key]: 'maybe' }), true],
  ['an empty inject', podWith({ [key]: '' }), true],
  ['a misspelt inject', podWith({ 'fencing-proxy.io/injcet': 'true' }), true],
  [
    'a misspelt inject beside known keys',
    podWith({ 'fencing-proxy.io/injcet': 'true', 'fencing-proxy.io/scope': '/a' }),
    true,
  ],
  ['the label alone', podWith(undefined, { [key]: 'true' }), true],
  ['the label beside other annotations', podWith({ a: 'b' }, { [key]: 'true' }), true],
  [
    'the label beside known keys',
    podWith({ 'fencing-proxy.io/scope': '/a' }, { [key]: 'true' }),
    true,
  ],
  ['the label beside inject: "false"', podWith({ [key]: 'false' }, { [key]: 'true' }), false],
  ['a label that is not true', podWith(undefined, { [key]: 'false' }), false],
  ['another prefix', podWith({ 'my.fencing-proxy.io/inject': 'true' }), false],
  ...[...KEYS, ...WRITTEN]
    .filter((name) => name !== 'inject')
    .map((name): [string, Pod, boolean] => [
      `${name} without inject`,
      podWith({ [`fencing-proxy.io/${name}`]: 'true' }),
      false,
    ]),
]
