/**
 * Parses a boolean as people write it in variables, annotations and YAML 1.1. Undefined for other
 * text.
 */
export function parseBoolean(text: string): boolean | undefined {
  if (/^(true|yes|on|1)$/i.test(text.trim())) return true
  if (/^(false|no|off|0)$/i.test(text.trim())) return false
  return undefined
}
