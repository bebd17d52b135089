/** `npm run generate`: writes the checked-in files that are made from the code. */
import { readFileSync, writeFileSync } from 'node:fs'
import { format, resolveConfig } from 'prettier'
import { COMMIT_SQL, commitSql } from './commit-sql.ts'
import { CONFIG_REFERENCE, fillSettingTables, FULL_SAMPLE, fullSample } from './config-reference.ts'
import { CONFIG_SCHEMA, configSchema } from './config-schema.ts'
import { OPENAPI_FILE, openApiYaml } from './openapi/document.ts'

writeFileSync(OPENAPI_FILE, openApiYaml())
writeFileSync(COMMIT_SQL, commitSql())
const options = { ...(await resolveConfig(CONFIG_SCHEMA)), parser: 'json' }
writeFileSync(CONFIG_SCHEMA, await format(JSON.stringify(configSchema()), options))
writeFileSync(CONFIG_REFERENCE, fillSettingTables(readFileSync(CONFIG_REFERENCE, 'utf8')))
writeFileSync(FULL_SAMPLE, fullSample())
