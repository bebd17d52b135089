/** Loads the API description of `init` and `check`. */
import { readDescription, type Description } from '../tools/openapi/description.ts'
import { DescriptionError } from '../tools/openapi/source.ts'
import type { Host } from './host.ts'
import { sanitize } from './output/sanitize.ts'

/** On invalid input, reports the error and returns undefined. */
export async function loadDescription(
  host: Host,
  file: string,
  basePath: string | undefined,
): Promise<Description | undefined> {
  if (basePath !== undefined && !/^\/[^{}?#]*$/.test(basePath)) {
    host.fail('usage', '--base-path must be a path such as /api/v1, or / for none')
    return undefined
  }
  try {
    const description = await readDescription(file, basePath)
    for (const warning of description.warnings) host.say(`warning: ${sanitize(warning)}`)
    return description
  } catch (error) {
    if (!(error instanceof DescriptionError)) throw error
    host.fail('usage', sanitize(error.message))
    return undefined
  }
}
