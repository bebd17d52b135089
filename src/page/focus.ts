import { useLayoutEffect, useRef } from 'preact/hooks'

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
    if (next !== undefined) focus(next)
  }
  new MutationObserver(restore).observe(document.body, { childList: true, subtree: true })
}

function focus(element: HTMLElement): void {
  // An element that takes no focus reads as -1 too, but takes it once the attribute is set.
  if (element.tabIndex === -1) element.setAttribute('tabindex', '-1')
  element.focus({ preventScroll: true })
}

/**
 * Keeps the focus in view when the reader expands or collapses a list. It goes to the element that
 * `selector` then finds in the section with the returned ref.
 */
export function useFocusOnToggle(isExpanded: boolean, selector: string) {
  const section = useRef<HTMLElement>(null)
  const wasExpanded = useRef(isExpanded)
  useLayoutEffect(() => {
    if (wasExpanded.current === isExpanded) return
    wasExpanded.current = isExpanded
    const next = section.current?.querySelector<HTMLElement>(selector)
    if (next == null) return
    focus(next)
    next.scrollIntoView({ block: 'nearest' })
  })
  return section
}
