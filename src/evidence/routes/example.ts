/** Routes a recorded write again. Its query and headers were not kept. */
import { RequestHeaders } from '../../http/headers.ts'
import type { Resolution, Routes } from '../../core/routing/route.ts'

export function resolveExample(
  routes: Routes,
  { method, path, isUpgrade }: { method: string; path: string; isUpgrade: boolean },
): Resolution {
  const headers = new RequestHeaders([])
  return isUpgrade ? routes.resolveUpgrade(path, headers) : routes.resolve(method, path, headers)
}
