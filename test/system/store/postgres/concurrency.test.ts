import { after } from 'node:test'
import { concurrencyContract } from '../../../store/concurrency.ts'
import { overlappingPostgres } from '../../../store/postgres/overlap.ts'
import { startPostgres, WITHOUT_POSTGRES } from '../../../store/postgres/server.ts'

if (WITHOUT_POSTGRES === false) {
  const server = await startPostgres({ after })
  await server.addStandby(true)
  concurrencyContract(await overlappingPostgres({ after }, server.url, 'fence'))
}
