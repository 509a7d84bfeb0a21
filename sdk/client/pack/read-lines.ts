import { MIB } from '#contract/primitives.ts';
import { joinChunks } from '#runtime/chunks/fixed-parts.ts';
import { GridError } from '#runtime/errors.ts';
import { isUtf8 } from '#runtime/files/file-platform.ts';

import { sizeText } from './amounts.ts';

/**
 * The one reader of job files, CSV and JSONL. It accepts UTF-8 and UTF-16, each with or without a byte order mark, and LF, CRLF and CR as
 * line ends. It reads its source once, so a pipe works too. It refuses other encodings, because the bytes do not say which one they are.
 */

export interface TextSource {
  /** The file's name in messages. */
  readonly name: string;
  readonly bytes: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

/** A source of rows, about which its reader may have doubts. */
export interface RowSource extends TextSource {
  readonly warn: (text: string) => void;
}

export const MAX_LINE_BYTES = 256 * MIB;
const HEAD_BYTES = 512;
const LF = 0x0a;
const CR = 0x0d;
const LINE_END = /\r\n|\r|\n/;
const SAVE_AS_UTF8 = 'save the file as UTF-8';
const CONVERT = `${SAVE_AS_UTF8} ("CSV UTF-8" in Excel), or convert it with \`iconv -f ENCODING -t UTF-8\`. Windows in Western countries writes WINDOWS-1252`;

/** Formats that are mistaken for text files, by their first bytes. */
const OTHER_FORMATS: readonly (readonly [hex: string, what: string, fix: string])[] = [
  ['504b0304', 'a spreadsheet or ZIP archive, not a text file', 'export it as text, such as CSV UTF-8'],
  ['d0cf11e0', 'an Excel or Word document, not a text file', 'export it as text, such as CSV UTF-8'],
  ['7b5c727466', 'rich text (RTF), not plain text', 'save it as plain text'],
  ['606060', 'a Markdown code block', 'remove the first and the last line, which start with ```'],
  ['255044462d', 'a PDF document, not a text file', 'extract its text, as with pdftotext'],
  ['1f8b', 'compressed with gzip', 'decompress it first'],
  ['fffe0000', 'UTF-32', SAVE_AS_UTF8],
  ['0000feff', 'UTF-32', SAVE_AS_UTF8],
];

/** The error for a problem in one line of a text file. */
export function lineError(name: string, line: number, problem: string, fix: string): GridError {
  return new GridError('BAD_SPEC', `line ${line} of ${name} ${problem}`, { fix });
}

/**
 * Yields all lines in batches, without their line ends. Memory use depends only on the longest line.
 *
 * @throws GridError BAD_SPEC if the encoding is not supported, TOO_LARGE for a line above 256 MiB
 */
export async function* readLines(source: TextSource): AsyncGenerator<string[]> {
  const decoder = new LineDecoder(source);
  let pending: Buffer[] = [];
  let pendingBytes = 0;
  let endedInCr = false;
  for await (const whole of withoutUtf16(source, decoder)) {
    if (whole.length === 0) continue;
    const chunk = endedInCr && whole[0] === LF ? whole.subarray(1) : whole;
    endedInCr = whole.at(-1) === CR;
    const cut = Math.max(chunk.lastIndexOf(LF), chunk.lastIndexOf(CR)) + 1;
    if (cut > 0) {
      const block = Buffer.concat([...pending, chunk.subarray(0, cut)]);
      pending = [];
      pendingBytes = 0;
      yield decoder.decode(block);
    }
    pending.push(chunk.subarray(cut));
    pendingBytes += chunk.length - cut;
    if (pendingBytes > MAX_LINE_BYTES) {
      const message = `line ${decoder.line} of ${source.name} is longer than ${sizeText(MAX_LINE_BYTES)}`;
      throw new GridError('TOO_LARGE', message, { fix: 'write one record per line, and pass large inputs as files' });
    }
  }
  const last = Buffer.concat(pending);
  // Some DOS programs end a file with Ctrl-Z.
  const rest = last.at(-1) === 0x1a ? last.subarray(0, -1) : last;
  if (rest.length > 0) yield decoder.decode(Buffer.concat([rest, Buffer.of(LF)]));
}

export interface WholeText {
  /** With their line ends. */
  readonly lines: readonly string[];
  /** How to write the text, so that a spreadsheet reads it as before. Null for ASCII. */
  readonly encoding: 'utf8' | 'utf8-mark' | 'utf16' | null;
}

/** Like `readLines`, for a caller that writes the text again. */
export async function readWhole(source: TextSource): Promise<WholeText> {
  const given = await joinChunks(source.bytes);
  const bytes = await joinChunks(withoutUtf16({ ...source, bytes: [given] }, { line: 1 }));
  const ends = bytes.toString('latin1').match(new RegExp(LINE_END, 'g')) ?? [];
  const lines: string[] = [];
  for await (const some of readLines({ ...source, bytes: [bytes] })) for (const line of some) lines.push(line + (ends[lines.length] ?? ''));
  if (utf16Of(given.subarray(0, HEAD_BYTES), source.name) !== null) return { lines, encoding: 'utf16' };
  if (given.every((byte) => byte < 0x80)) return { lines, encoding: null };
  return { lines, encoding: given.toString('hex', 0, 3) === 'efbbbf' ? 'utf8-mark' : 'utf8' };
}

/** The source's bytes, with the first chunk long enough to tell the encoding. */
async function* withHead({ bytes }: TextSource): AsyncGenerator<Buffer> {
  let head: Buffer | null = Buffer.alloc(0);
  for await (const chunk of bytes) {
    const buffer = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
    const joined: Buffer = head === null ? buffer : Buffer.concat([head, buffer]);
    head = head !== null && joined.length < HEAD_BYTES ? joined : null;
    if (head === null) yield joined;
  }
  if (head !== null) yield head;
}

/** Converts UTF-16 to UTF-8, and passes other text through. */
async function* withoutUtf16(source: TextSource, position: { readonly line: number }): AsyncGenerator<Buffer> {
  let utf16: InstanceType<typeof TextDecoder> | null | undefined;
  function convert(chunk?: Buffer): Buffer {
    try {
      return Buffer.from(utf16?.decode(chunk, { stream: chunk !== undefined }) ?? '');
    } catch {
      const message = `${source.name} is UTF-16 that is damaged or cut off, in line ${position.line} or later`;
      throw new GridError('BAD_SPEC', message, { fix: SAVE_AS_UTF8 });
    }
  }
  for await (const chunk of withHead(source)) {
    if (utf16 === undefined) {
      const encoding = utf16Of(chunk.subarray(0, HEAD_BYTES), source.name);
      utf16 = encoding && new TextDecoder(encoding, { fatal: true });
    }
    yield utf16 === null ? chunk : convert(chunk);
  }
  yield convert();
}

function utf16Of(head: Buffer, name: string): 'utf-16le' | 'utf-16be' | null {
  const hex = head.toString('hex', 0, 8);
  const [, what, fix] = OTHER_FORMATS.find(([magic]) => hex.startsWith(magic)) ?? [];
  if (fix !== undefined) throw new GridError('BAD_SPEC', `${name} is ${what}`, { fix });
  if (hex.startsWith('fffe')) return 'utf-16le';
  if (hex.startsWith('feff')) return 'utf-16be';
  // Without a byte order mark: ASCII characters have a zero byte, always on the same side.
  const zerosAt = (parity: number): number => head.filter((byte, at) => byte === 0 && at % 2 === parity).length;
  const even = zerosAt(0);
  const odd = zerosAt(1);
  if (Math.max(even, odd) <= Math.max(1, head.length / 16, 4 * Math.min(even, odd))) return null;
  return odd > even ? 'utf-16le' : 'utf-16be';
}

/** Decodes blocks of whole lines. */
class LineDecoder {
  /** The number of the next line, from 1. */
  line = 1;
  readonly #name: string;

  constructor({ name }: TextSource) {
    this.#name = name;
  }

  decode(block: Buffer): string[] {
    if (block.includes(0) || !isUtf8(block)) this.#refuse(block);
    const lines = block.toString('utf8').split(LINE_END).slice(0, -1);
    this.line += lines.length;
    // Files that were joined with `cat` have a byte order mark at the start of each.
    return lines.map((text) => (text.startsWith('\ufeff') ? text.replace(/^\ufeff+/, '') : text));
  }

  #refuse(block: Buffer): never {
    const lines = block.toString('latin1').split(LINE_END);
    const at = lines.findIndex((line) => line.includes('\0') || !isUtf8(Buffer.from(line, 'latin1')));
    if (!lines[at]?.includes('\0')) throw lineError(this.#name, this.line + at, 'is not UTF-8', CONVERT);
    const problem = 'contains a NUL byte: the file is binary, or mixes UTF-16 with another encoding';
    throw lineError(this.#name, this.line + at, problem, `remove that byte, and ${SAVE_AS_UTF8}`);
  }
}
