import { HTTP_PROXY, NGINX, SIDECAR, type Result } from './compare.ts'
import { median } from './figures.ts'

const SERVERS = [HTTP_PROXY, NGINX, SIDECAR]
const GROUPS = [
  ['owner', 'The owner of a scope keeps writing'],
  ['takeovers', 'Every write is a takeover'],
  ['stale', 'An old owner keeps writing, and is refused (http-proxy lets it pass)'],
] as const

const WIDTH = 880
const LEFT = 180
const ROW = 26

/** Draws what a write costs as a bar for each server. It has a background, because a page's theme can differ from the system's. */
export function chart(results: readonly Result[], about: string): string {
  // Results on the image's Node.js come last.
  const node = results.findLast((one) => one.server === SIDECAR)?.node ?? process.versions.node
  const costOf = (situation: string, name: string) =>
    median(
      results.findLast((one) => one.situation === situation && one.server === name)?.figures.cpuUs,
    ) ?? 0
  const longest = Math.max(
    ...GROUPS.flatMap(([situation]) => SERVERS.map((server) => costOf(situation, server))),
  )
  let y = 30
  const bars = GROUPS.flatMap(([situation, title]) => [
    `<text class="title" x="16" y="${(y += 1.5 * ROW)}">${title}</text>`,
    ...SERVERS.map((server) => {
      const us = costOf(situation, server)
      const length = (us / longest) * (WIDTH - LEFT - 80)
      y += ROW
      return `<text x="16" y="${y}">${server}</text>
<rect${server === SIDECAR ? ' class="own"' : ''} x="${LEFT}" y="${y - 14}" width="${length.toFixed(1)}" height="18" rx="3"/>
<text x="${(LEFT + length + 8).toFixed(1)}" y="${y}">${us.toFixed(0)} µs</text>`
    }),
  ])
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${y + 2 * ROW}" width="${WIDTH}" role="img" aria-label="CPU time for each write">
<style>
text { font: 14px system-ui, sans-serif; fill: #1f2328 }
.title { font-weight: 600 }
.small { font-size: 12px; fill: #59636e }
rect { fill: #afb8c1 }
.page { fill: #fff }
.own { fill: #1a7f37 }
@media (prefers-color-scheme: dark) {
text { fill: #e6edf3 } .small { fill: #9198a1 } rect { fill: #59636e } .page { fill: #0d1117 } .own { fill: #3fb950 }
}
</style>
<rect class="page" width="100%" height="100%" rx="6"/>
<text class="title" x="16" y="24" style="font-size: 18px">CPU time for each write, on Node.js ${parseInt(node)}</text>
${bars.join('\n')}
<text class="small" x="16" y="${y + 1.4 * ROW}">${about.replace(/&/g, '&amp;').replace(/</g, '&lt;')}</text>
</svg>
`
}
