/** The limits of API descriptions. They bound time and memory. */

export const MAX_BYTES = 64_000_000
export const MAX_DEPTH = 200
/** The limit for one file. The YAML parser needs more memory for each token. */
export const MAX_TOKENS = { json: 6_000_000, yaml: 2_500_000 }
/** The limit for all operations together. References and aliases multiply the parameters. */
export const MAX_PARAMETERS = 500_000
/** The limit for one server. Its variables multiply the base paths. */
export const MAX_BASES = 32

/**
 * Estimates the tokens of JSON or YAML without parsing it. Stops counting above the higher limit.
 */
export function countTokens(text: string): number {
  const separator = /[,:[{]|\r\n?|\n/g
  let count = 0
  while (count <= MAX_TOKENS.json && separator.test(text)) count++
  return count
}
