import { after } from 'node:test'
import { openEtcd } from '../../../../src/store/etcd/etcd.ts'
import { concurrencyContract } from '../../../store/concurrency.ts'
import { overlapInEtcd } from '../../../store/etcd/overlap.ts'
import { NO_ETCD, startEtcd } from '../../../store/etcd/server.ts'
import { QUIET } from '../../../store/session.ts'

if (NO_ETCD === false) {
  const { endpoints } = await startEtcd({ after })
  let stores = 0
  concurrencyContract((t) => {
    const settings = { endpoints, prefix: `/fences/${stores++}/` }
    const connect = () => {
      const store = openEtcd(settings, QUIET)
      t.after(() => store.close())
      return store
    }
    return { connect, overlap: overlapInEtcd }
  })
}
