import { after } from 'node:test'
import { openEtcd } from '../../../../src/store/etcd/etcd.ts'
import { storeContract } from '../../../store/contract.ts'
import { NO_ETCD, startEtcd } from '../../../store/etcd/server.ts'
import { QUIET } from '../../../store/session.ts'

if (NO_ETCD === false) {
  const { endpoints } = await startEtcd({ after })
  let records = 0
  storeContract('etcd', () => {
    const settings = { endpoints, prefix: `/fences/${records++}/` }
    return () => openEtcd(settings, QUIET)
  })
}
