/** Counts the time in which this process ran. While it is paused, a missing response is nobody's fault. */
export function afterSeconds(seconds: number, then: () => void): { cancel: () => void } {
  let left = seconds
  const timer = setInterval(() => {
    left--
    if (left > 0) return
    clearInterval(timer)
    then()
  }, 1_000)
  return { cancel: () => clearInterval(timer) }
}
