// The workflow that worker.mjs runs.
import { proxyActivities } from '@temporalio/workflow'

const { nextGeneration, writeReport } = proxyActivities({
  startToCloseTimeout: '5m',
  retry: { maximumAttempts: 3, initialInterval: '5s' },
})

export async function publishReport(report, scope) {
  // Every activity counts its attempts from 1, so each one that writes needs a new generation.
  // The history records the number, so all attempts of that activity get the same one.
  const generation = await nextGeneration()
  await writeReport({ report, scope, generation })
}
