/**
 * Steering by redirection: nftables rules in the Pod's own network namespace. Pure.
 *
 * Every connection to the app's port goes to the proxy, regardless of its source and destination
 * address. Only connections made by the proxy's own user reach the app.
 *
 * A service mesh also redirects connections, and then forwards them from inside the Pod. Its rules
 * have the priority `dstnat`. Ours run after them, regardless of which were installed first. So a
 * connection passes through the mesh, which may have to decrypt it, and then through the fence to
 * the app.
 */

/** Commands for `nft`. They run as one transaction, and a second run has the same result. */
export function redirectRules(appPort: number, proxyPort: number, proxyUser: number): string {
  return `
table inet fence {}
delete table inet fence
table inet fence {
  chain outside {
    type nat hook prerouting priority dstnat + 10
    tcp dport ${appPort} redirect to :${proxyPort}
  }
  chain inside {
    type nat hook output priority -90
    oif lo tcp dport ${appPort} meta skuid != ${proxyUser} redirect to :${proxyPort}
  }
}
`
}

const CHAIN = 'FENCE_INBOUND'

/**
 * A shell script for the image in `--redirect-image`, which has iptables instead of nft. It
 * redirects only connections from outside the Pod. It fails if a rule cannot be set, and is safe to
 * run twice.
 */
export function iptablesScript(appPort: number, proxyPort: number): string {
  return `set -eu
redirect() {
  printf '%s' '*nat
:${CHAIN} - [0:0]
-A ${CHAIN} -p tcp --dport ${appPort} -j REDIRECT --to-ports ${proxyPort}
COMMIT
' | "$1-restore" --noflush
  "$1" -t nat -C PREROUTING -j ${CHAIN} 2>/dev/null || "$1" -t nat -I PREROUTING 1 -j ${CHAIN}
}
redirect iptables
if [ -r /proc/net/if_inet6 ] && read -r _ </proc/net/if_inet6; then redirect ip6tables; fi
`
}

/** Whether a container's command runs the output of `redirectRules` or `iptablesScript`. */
export function setsOurRules(command: unknown): boolean {
  const script: unknown = Array.isArray(command) ? command.at(-1) : undefined
  return typeof script === 'string' && [CHAIN, 'table inet fence'].some((s) => script.includes(s))
}
