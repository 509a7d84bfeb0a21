import type { LogEntry } from '#contract/api/shard-reports.ts';
import { fromBase64 } from '#contract/base64.ts';

import { bytes as sizeText } from '../../../parts/format.ts';

/** At 18 pixels per line, this stays below the height that browsers allow for an element. */
export const MAX_LOG_LINES = 500_000;
const MAX_LOG_BYTES = 64 * 1024 * 1024;
/** A longer line continues in the next row. */
const MAX_LINE_LENGTH = 2_000;
const MIN_BINARY_CONTROLS = 16;
/** Random bytes have a share of 0.066. */
const MIN_BINARY_SHARE = 0.04;

// oxlint-disable-next-line no-control-regex -- terminal escape sequences start with this character
const ESCAPE_SEQUENCE = /\x1b(?:\[[\d;?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\))/g;
/** Control characters, and those that reverse the direction of the text around them. */
const UNPRINTABLE = /[^\P{Cc}\t]|[\u202a-\u202e\u2066-\u2069]/u;

/** Where a line came from. A `note` is written by the viewer. */
export interface LineOrigin {
  readonly shard: number;
  readonly stream: LogEntry['stream'] | 'note';
}

interface Stream extends LineOrigin {
  decoder: InstanceType<typeof TextDecoder>;
  nextOffset: number;
  /** The row and the raw text of a line that has not ended yet. */
  open: { readonly row: number; readonly raw: string } | null;
}

/** As a terminal would show the line, without colours: a carriage return starts it again. */
function printable(raw: string): string {
  if (!UNPRINTABLE.test(raw)) return raw;
  const visible =
    raw
      .replaceAll(ESCAPE_SEQUENCE, '')
      .split('\r')
      .findLast((part) => part !== '') ?? '';
  return visible.replaceAll(new RegExp(UNPRINTABLE, 'gu'), '\ufffd');
}

/** Whether there are many control characters that no text has. NUL is not counted, because UTF-16 and `find -print0` contain it. */
function isBinary(bytes: Uint8Array): boolean {
  let controls = 0;
  for (const byte of bytes) if ((byte > 0 && byte < 0x07) || (byte > 0x0f && byte < 0x1b)) controls += 1;
  return controls >= Math.max(MIN_BINARY_CONTROLS, bytes.length * MIN_BINARY_SHARE);
}

/** Finds `text` literally, in any letter case. */
export function searchPattern(text: string): RegExp {
  return new RegExp(`(${text.replaceAll(/[\\^$.*+?()[\]{}|]/g, '\\$&')})`, 'i');
}

/** The lines of a job's logs, in the order in which they began. Streams of different attempts may interleave. */
export class LogBuffer {
  readonly lines: string[] = [];
  readonly origins: LineOrigin[] = [];
  readonly #streams = new Map<string, Stream>();
  readonly #attempts = new Map<number, number>();
  #bytes = 0;

  /** Further entries are ignored. */
  get isFull(): boolean {
    return this.lines.length >= MAX_LOG_LINES || this.#bytes >= MAX_LOG_BYTES;
  }

  add({ shard, attempt, device, stream: name, offset, base64 }: LogEntry): void {
    if (this.isFull) return;
    const key = `${attempt} ${name}`;
    const stream = this.#streams.get(key) ?? { shard, stream: name, decoder: new TextDecoder(), nextOffset: 0, open: null };
    this.#streams.set(key, stream);
    const latest = this.#attempts.get(shard) ?? attempt;
    this.#attempts.set(shard, attempt);
    if (attempt !== latest) this.#push(`${attempt > latest ? 'another' : 'an earlier'} attempt, on ${device}`, { shard, stream: 'note' });
    if (offset > stream.nextOffset) {
      this.#push(`${sizeText(offset - stream.nextOffset)} omitted`, { shard, stream: 'note' });
      stream.decoder = new TextDecoder();
      stream.open = null;
    }
    const bytes = fromBase64(base64);
    this.#bytes += bytes.length;
    stream.nextOffset = offset + bytes.length;
    if (isBinary(bytes)) {
      this.#push(`${sizeText(bytes.length)} of binary data`, { shard, stream: 'note' });
      stream.decoder = new TextDecoder();
      stream.open = null;
      return;
    }
    const parts = stream.decoder.decode(bytes, { stream: true }).split('\n');
    for (const [n, part] of parts.entries()) this.#append(stream, part, n < parts.length - 1);
  }

  /** The rows that contain `text`. */
  search(text: string): number[] {
    const pattern = searchPattern(text);
    const rows: number[] = [];
    for (let row = 0; row < this.lines.length; row++) if (pattern.test(this.lines[row] ?? '')) rows.push(row);
    return rows;
  }

  #append(stream: Stream, text: string, endsLine: boolean): void {
    if (text === '' && !endsLine) return;
    const whole = (stream.open?.raw ?? '') + text;
    // A progress bar redraws one line without end.
    const raw = whole.slice(whole.trimEnd().lastIndexOf('\r') + 1);
    let row = stream.open?.row;
    let at = 0;
    for (; ; at += MAX_LINE_LENGTH) {
      const line = printable(raw.slice(at, at + MAX_LINE_LENGTH));
      if (row === undefined) row = this.#push(line, stream);
      else this.lines[row] = line;
      if (at + MAX_LINE_LENGTH >= raw.length) break;
      row = undefined;
    }
    stream.open = endsLine ? null : { row, raw: raw.slice(at) };
  }

  #push(line: string, origin: LineOrigin): number {
    this.origins.push(origin);
    return this.lines.push(line) - 1;
  }
}
