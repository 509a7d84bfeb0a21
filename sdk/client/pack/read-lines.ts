import { MIB } from '#contract/primitives.ts';
import { joinChunks } from '#runtime/chunks/fixed-parts.ts';
import { GridError } from '#runtime/errors.ts';
import { isAscii, isUtf8 } from '#runtime/files/file-platform.ts';

import { sizeText } from './amounts.ts';

/**
 * The one reader of job files, CSV and JSONL. It accepts UTF-8 and UTF-16, each with or without a byte order mark, and Windows-1252; and
 * LF, CRLF and CR as line ends. It reads its source once, so a pipe works too.
 */

export interface TextSource {
  /** The file's name in messages. */
  readonly name: string;
  readonly bytes: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
  readonly warn: (text: string) => void;
}

export const MAX_LINE_BYTES = 256 * MIB;
const HEAD_BYTES = 512;
const LF = 0x0a;
const CR = 0x0d;
const LINE_END = /\r\n|\r|\n/;
const SAVE_AS_UTF8 = 'save the file as UTF-8';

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
 * @throws GridError BAD_SPEC if the encoding is not supported or not consistent, TOO_LARGE for a line above 256 MiB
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
  if (rest.length > 0) yield decoder.decode(Buffer.concat([rest, Buffer.of(LF)]), true);
  if (decoder.cut) throw decoder.cut;
}

export interface WholeText {
  /** With their line ends. */
  readonly lines: readonly string[];
  /** How to write the text, so that a spreadsheet reads it as before. Windows-1252 becomes UTF-8 with a byte order mark. Null for ASCII. */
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
  return { lines, encoding: isUtf8(given) && given.toString('hex', 0, 3) !== 'efbbbf' ? 'utf8' : 'utf8-mark' };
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

/** Bytes that Windows-1252 does not define, or a run of four non-ASCII characters other than quotes, dashes and spaces. */
const NOT_WESTERN = /[\x81\x8d\x8f\x90\x9d]|[\x80-\x83\x86-\x8c\xa1-\xaa\xac-\xba\xbc-\xff]{4}/;
/** The small letters of Mac Roman and of DOS are capitals or symbols in Windows-1252, as in `MŸller` and `cafŽ`. */
const OLDER_WESTERN = /[a-z][\x88\x8a\x8c\x8e\x9f]|[A-Za-z][\x82\x87-\x8a\x8c\x8e\x9f][a-z]/;

const UTF8_SEQUENCE = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}/g;
/** A letter before punctuation, as in `Fuß“`, is UTF-8 by chance. `Â`, `Ã` and `â` are not, because they start its most common characters. */
const WORD_END = /^[^\xc2\xc3\xe2][\x85\x91-\x97\x99\xa0\xab\xae\xb0\xb2-\xb4\xb7\xb9\xbb]+$/;

/** The start of a UTF-8 character at the end of a word, where it is implausible as Windows-1252. */
const CUT_CHARACTER = /(?:[\xc2\xc3\xe2\xf0]|(?<=[a-z])[\xc4-\xde]|[\xe0-\xf4][\x80-\xbf]{1,2})(?![A-Za-z\x80-\xff])/g;

/** Whether the line is ASCII except for parts of UTF-8 characters. At either end of a file, any such part may result from a cut. */
function isCutUtf8(latin1: string, startsFile: boolean, endsFile: boolean): boolean {
  let rest = startsFile ? latin1.replace(/^[\x80-\xbf]{1,3}/, '') : latin1;
  if (endsFile) rest = rest.replace(/[\xc2-\xf4][\x80-\xbf]{0,2}$/, '');
  return !/[\x80-\xff]/.test(rest.replace(CUT_CHARACTER, (part) => (WORD_END.test(part) ? part : '')));
}

/** Decodes blocks of whole lines. The first line that is not ASCII decides between UTF-8 and Windows-1252. */
class LineDecoder {
  /** The number of the next line, from 1. */
  line = 1;
  /** The error for a file in which nothing but cut UTF-8 characters suggests Windows-1252; null once something else does. */
  cut: GridError | null | undefined;
  readonly #source: TextSource;
  #first: { readonly isUtf8: boolean; readonly line: number } | null = null;

  constructor(source: TextSource) {
    this.#source = source;
  }

  decode(block: Buffer, endsFile = false): string[] {
    const isPlain = !block.includes(0) && (this.#first?.isUtf8 === true ? isUtf8(block) : isAscii(block));
    const lines = block
      .toString(isPlain ? 'utf8' : 'latin1')
      .split(LINE_END)
      .slice(0, -1);
    // Excel's "CSV (Macintosh)" has these line ends, and is Mac Roman.
    const isOfMac = !isPlain && lines.length > 1 && block.includes('\r') && !block.subarray(0, -1).includes(LF) && !isUtf8(block);
    if (isOfMac) throw lineError(this.#source.name, this.line, 'starts a Macintosh text, which is not UTF-8', SAVE_AS_UTF8);
    return lines.map((line) => {
      const text = isPlain ? line : this.#decodeLine(line, endsFile);
      this.line += 1;
      // Files that were joined with `cat` have a byte order mark at the start of each.
      return text.startsWith('\ufeff') ? text.replace(/^\ufeff+/, '') : text;
    });
  }

  #decodeLine(latin1: string, endsFile: boolean): string {
    const { name, warn } = this.#source;
    const refuse = (problem: string): GridError => lineError(name, this.line, problem, SAVE_AS_UTF8);
    const bytes = Buffer.from(latin1, 'latin1');
    if (bytes.includes(0)) throw refuse('contains a NUL byte: the file is binary, or mixes UTF-16 with another encoding');
    if (isAscii(bytes)) return latin1;
    const first = (this.#first ??= { isUtf8: isUtf8(bytes), line: this.line });
    if (isUtf8(bytes) !== first.isUtf8) {
      throw refuse(`is ${first.isUtf8 ? 'not ' : ''}UTF-8, unlike line ${first.line}: the file mixes encodings`);
    }
    if (first.isUtf8) return bytes.toString('utf8');
    if (NOT_WESTERN.test(latin1) || OLDER_WESTERN.test(latin1)) throw refuse('is neither UTF-8 nor Windows-1252');
    if (latin1.match(UTF8_SEQUENCE)?.some((sequence) => !WORD_END.test(sequence)) === true)
      throw refuse('is UTF-8 only in part: a character is cut off, or the file mixes encodings');
    if (!isCutUtf8(latin1, this.line === 1, endsFile)) this.cut = null;
    else if (this.cut === undefined) this.cut = refuse('has a UTF-8 character that is cut off, or is not UTF-8');
    const text = new TextDecoder('windows-1252').decode(bytes);
    if (first.line === this.line) {
      const at = latin1.search(/[\x80-\xff]/);
      const sample = text.slice(Math.max(0, at - 12), at + 12);
      warn(`${name} is not UTF-8 and was read as Windows-1252. Line ${this.line} has "${sample}"; if that is wrong, ${SAVE_AS_UTF8}`);
    }
    return text;
  }
}
