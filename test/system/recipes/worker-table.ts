/**
 * What each worker does with each kind of body. An entry stands for three cells, each of one call:
 * the first attempt is accepted, a stopping proxy refuses it, or the lease has already ended. With
 * an ended lease, every call must fail and send nothing. worker-cells.ts makes the calls.
 *
 * The first comment of each worker describes these results. Change both together.
 */
import { gzipSync } from 'node:zlib'
import {
  corruptGzip,
  corruptZip,
  file,
  pipe,
  tar,
  truncatedTar,
  zip,
  type Source,
} from './worker-files.ts'

export type Outcome =
  /** The body arrives exactly, with its length. After a refusal, it is sent again. */
  | 'resent'
  /** The body arrives exactly, and chunked if it has no length. The caller gets a refusal. */
  | 'stream'
  /** Like `resent`, but the second attempt fails. */
  | 'once'
  /** The call fails, and sends nothing. */
  | 'unsent'
  /** The call fails, and the API gets no complete request. */
  | 'cut'
  /** The call fails, but the API may get a complete request. */
  | 'error'

export interface Body {
  readonly name: string
  readonly source: (content: string) => Source
  /** How the programs in jobs/ open the file. */
  readonly open: string
  /** The file grows when a request arrives, or when the worker first reads it. */
  readonly grows?: 'at request' | 'at read'
  /** The error for a damaged body. A healthy one can fail only because of its length. */
  readonly error?: RegExp
}

/** The caller gives no length, the whole length, or that of a part. */
type Outcomes = readonly [none: Outcome, whole: Outcome, part: Outcome]
export type Row = readonly [body: Body, below1MiB: Outcomes, above1MiB: Outcomes]

const CHECKSUM = /CRC|checksum|Corrupt GZIP trailer/
const EARLY_END = /unexpected (end|EOF)/

const withHead = (content: string) => file(`head\n${content}`)
const gzip = (content: string) => file(gzipSync(content))
const corruptStored = (content: string) => corruptZip(content, 'ZIP_STORED')

// prettier-ignore
const BODY = {
  plain:      { name: 'a plain file',                source: file,          open: 'plain' },
  growing:    { name: 'a growing file',              source: file,          open: 'plain',   grows: 'at request' },
  growingFs:  { name: 'a growing fs.File',           source: file,          open: 'growing', grows: 'at read' },
  wrapped:    { name: 'a growing file without Seek', source: file,          open: 'wrapped', grows: 'at read' },
  offset:     { name: 'a file at an offset',         source: withHead,      open: 'offset' },
  text:       { name: 'text',                        source: file,          open: 'text' },
  gzip:       { name: 'a gzip file',                 source: gzip,          open: 'gzip' },
  zip:        { name: 'a zip member',                source: zip,           open: 'zip' },
  zipPath:    { name: "a zip member's Path",         source: zip,           open: 'zip path' },
  tar:        { name: 'a tar member',                source: tar,           open: 'tar' },
  badGzip:    { name: 'a damaged gzip file',         source: corruptGzip,   open: 'gzip',    error: CHECKSUM },
  badZip:     { name: 'a damaged zip member',        source: corruptZip,    open: 'zip',     error: CHECKSUM },
  badStored:  { name: 'a damaged stored zip member', source: corruptStored, open: 'zip',     error: CHECKSUM },
  badZipPath: { name: "a damaged zip member's Path", source: corruptZip,    open: 'zip path' },
  badTar:     { name: 'a truncated tar member',      source: truncatedTar,  open: 'tar',     error: EARLY_END },
  pipe:       { name: 'a pipe',                      source: pipe,          open: 'plain' },
} satisfies Record<string, Body>

// prettier-ignore
export const PYTHON_TABLE: readonly Row[] = [
  //                 Below 1 MiB                     Above 1 MiB
  //                 none      whole     part        none      whole     part
  [BODY.plain,      ['resent', 'resent', 'resent'], ['resent', 'resent', 'resent']],
  [BODY.growing,    ['resent', 'resent', 'resent'], ['resent', 'resent', 'resent']],
  [BODY.offset,     ['resent', 'resent', 'resent'], ['resent', 'resent', 'resent']],
  [BODY.text,       ['resent', 'resent', 'unsent'], ['resent', 'resent', 'unsent']],
  [BODY.gzip,       ['resent', 'resent', 'unsent'], ['resent', 'resent', 'unsent']],
  [BODY.zip,        ['resent', 'resent', 'unsent'], ['resent', 'resent', 'unsent']],
  [BODY.tar,        ['resent', 'resent', 'unsent'], ['resent', 'resent', 'unsent']],
  [BODY.badGzip,    ['unsent', 'unsent', 'unsent'], ['unsent', 'unsent', 'unsent']],
  [BODY.badZip,     ['unsent', 'unsent', 'unsent'], ['unsent', 'unsent', 'unsent']],
  [BODY.badStored,  ['unsent', 'unsent', 'unsent'], ['unsent', 'unsent', 'unsent']],
  [BODY.badTar,     ['unsent', 'unsent', 'unsent'], ['unsent', 'unsent', 'unsent']],
  [BODY.pipe,       ['stream', 'stream', 'cut'],    ['stream', 'stream', 'cut']],
]

// prettier-ignore
export const GO_TABLE: readonly Row[] = [
  //                 Below 1 MiB                     Above 1 MiB
  //                 none      whole     part        none      whole     part
  [BODY.plain,      ['resent', 'resent', 'resent'], ['resent', 'resent', 'resent']],
  [BODY.growing,    ['resent', 'resent', 'resent'], ['resent', 'resent', 'resent']],
  [BODY.growingFs,  ['resent', 'resent', 'resent'], ['stream', 'stream', 'stream']],
  [BODY.wrapped,    ['resent', 'resent', 'resent'], ['stream', 'stream', 'stream']],
  [BODY.offset,     ['resent', 'resent', 'resent'], ['resent', 'resent', 'resent']],
  [BODY.text,       ['resent', 'resent', 'error'],  ['resent', 'resent', 'error']],
  [BODY.gzip,       ['stream', 'stream', 'error'],  ['stream', 'stream', 'error']],
  [BODY.zip,        ['resent', 'resent', 'resent'], ['stream', 'stream', 'stream']],
  [BODY.tar,        ['stream', 'stream', 'error'],  ['stream', 'stream', 'error']],
  [BODY.badGzip,    ['cut',    'error',  'error'],  ['cut',    'error',  'error']],
  // A part of a zip member is not checked.
  [BODY.badZip,     ['unsent', 'unsent', 'resent'], ['cut',    'error',  'stream']],
  [BODY.badStored,  ['unsent', 'unsent', 'resent'], ['cut',    'error',  'stream']],
  [BODY.badTar,     ['cut',    'cut',    'error'],  ['cut',    'cut',    'error']],
  [BODY.pipe,       ['stream', 'stream', 'error'],  ['stream', 'stream', 'error']],
]

// prettier-ignore
export const JAVA_TABLE: readonly Row[] = [
  //                 Below 1 MiB                     Above 1 MiB
  //                 none      whole     part        none      whole     part
  [BODY.plain,      ['resent', 'resent', 'cut'],    ['resent', 'resent', 'cut']],
  [BODY.growing,    ['resent', 'resent', 'cut'],    ['resent', 'resent', 'cut']],
  [BODY.offset,     ['stream', 'resent', 'cut'],    ['stream', 'resent', 'cut']],
  [BODY.text,       ['resent', 'resent', 'cut'],    ['resent', 'resent', 'cut']],
  [BODY.gzip,       ['stream', 'resent', 'cut'],    ['stream', 'resent', 'cut']],
  [BODY.zip,        ['stream', 'resent', 'cut'],    ['stream', 'resent', 'cut']],
  [BODY.zipPath,    ['resent', 'resent', 'cut'],    ['resent', 'resent', 'cut']],
  [BODY.badGzip,    ['cut',    'error',  'cut'],    ['cut',    'error',  'cut']],
  [BODY.badZip,     ['cut',    'error',  'cut'],    ['cut',    'error',  'cut']],
  [BODY.badStored,  ['cut',    'error',  'cut'],    ['cut',    'error',  'cut']],
  // Java's zip file system checks no checksum.
  [BODY.badZipPath, ['resent', 'resent', 'cut'],    ['resent', 'resent', 'cut']],
  [BODY.pipe,       ['stream', 'once',   'error'],  ['stream', 'once',   'error']],
]
