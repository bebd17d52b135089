/**
 * Steering by redirection: nftables rules in the Pod's own network namespace. Pure.
 *
 * Every connection to the app's port goes to the proxy, regardless of its source and destination address.
 * Only those of the proxy's own user reach the app.
 *
 * A service mesh redirects, too, and forwards the connection from inside the Pod. Its rules have the
 * priority `dstnat`. Ours come after them, whichever were set first. So a connection passes the mesh,
 * which may have to decrypt it, then the fence, then the app.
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
