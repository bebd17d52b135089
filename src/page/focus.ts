/**
 * Keeps the keyboard's place when an update moves or removes the focused element. The focus goes to
 * the link with the same target, or else to the nearest ancestor that is left.
 */
export function keepFocus(): void {
  /** The focused element, and then its ancestors. */
  let path: HTMLElement[] = []
  addEventListener('focusin', (event) => {
    path = event.composedPath().filter((target) => target instanceof HTMLElement)
  })
  // A click on the background gives the focus up.
  addEventListener('pointerdown', () => (path = []))

  const restore = (changes: readonly MutationRecord[]) => {
    const [lost = null] = path
    const removed = changes.flatMap(({ removedNodes }) => [...removedNodes])
    const isLost = removed.some((node) => node.contains(lost))
    if (!isLost || document.activeElement !== document.body) return
    const href = lost instanceof HTMLAnchorElement ? lost.href : undefined
    const link = [...document.links].find((one) => one.href === href)
    const next = link ?? path.find(({ isConnected }) => isConnected)
    if (next === undefined) return
    // An element that takes no focus reads as -1 too, but takes it once the attribute is set.
    if (next.tabIndex === -1) next.setAttribute('tabindex', '-1')
    next.focus({ preventScroll: true })
  }
  new MutationObserver(restore).observe(document.body, { childList: true, subtree: true })
}
