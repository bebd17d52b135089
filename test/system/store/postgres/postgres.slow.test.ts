import { after, before, describe } from 'node:test'
import { storeContract } from '../../../support/stores/contract.ts'
import {
  startPostgres,
  WITHOUT_POSTGRES,
  type PostgresServer,
} from '../../../support/stores/postgres/server.ts'
import { QUIET } from '../../../support/stores/session.ts'
import { openPostgres } from '../../../support/stores/open.ts'

let schemas = 0
/** A schema for each test, with a name that has to be quoted. */
const newSchema = () => `Fence "${schemas++}"`

describe('a PostgreSQL server', { skip: WITHOUT_POSTGRES }, () => {
  let server: PostgresServer
  const ends: (() => unknown)[] = []
  before(async () => {
    server = await startPostgres({ after: (end) => ends.push(end) })
  })
  after(() => Promise.all(ends.map((end) => end())))

  storeContract('in PostgreSQL', () => {
    const settings = { url: server.url, schema: newSchema() }
    return () => openPostgres(settings, QUIET)
  })
})
