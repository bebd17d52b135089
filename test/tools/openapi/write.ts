import { writeFileSync } from 'node:fs'
import { OPENAPI_FILE, openApiYaml } from './document.ts'

writeFileSync(OPENAPI_FILE, openApiYaml())
