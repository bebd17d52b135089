/** The few ASN.1 values that a certificate consists of, in DER (ITU-T X.690). */

/** A value with this identifier octet, of less than 64 KiB. */
export function tagged(tag: number, ...contents: Buffer[]): Buffer {
  const body = Buffer.concat(contents)
  const { length } = body
  const long = length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 0xff]
  return Buffer.concat([Buffer.of(tag, ...(length < 0x80 ? [length] : long)), body])
}

export const TRUE = tagged(0x01, Buffer.of(0xff))
export const integer = (...bytes: number[]) => tagged(0x02, Buffer.from(bytes))
export const bitString = (bytes: Buffer) => tagged(0x03, Buffer.of(0), bytes)
export const octetString = (bytes: Buffer) => tagged(0x04, bytes)
export const utf8String = (text: string) => tagged(0x0c, Buffer.from(text))
export const sequence = (...values: Buffer[]) => tagged(0x30, ...values)
export const set = (value: Buffer) => tagged(0x31, value)
export const explicit = (number: number, value: Buffer) => tagged(0xa0 + number, value)
export const implicit = (number: number, bytes: Buffer) => tagged(0x80 + number, bytes)

export function oid(dotted: string): Buffer {
  const [first = 0, second = 0, ...rest] = dotted.split('.').map(Number)
  const base128 = (arc: number) => {
    const bytes = [arc & 0x7f]
    for (let high = arc >> 7; high > 0; high >>= 7) bytes.unshift(0x80 | (high & 0x7f))
    return bytes
  }
  return tagged(0x06, Buffer.from([40 * first + second, ...rest].flatMap(base128)))
}

export function utcTime(epochMs: number): Buffer {
  const digits = new Date(epochMs).toISOString().replace(/\D/g, '')
  return tagged(0x17, Buffer.from(`${digits.slice(2, 14)}Z`))
}
