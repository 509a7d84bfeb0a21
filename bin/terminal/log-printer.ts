import { once } from 'node:events';
import { StringDecoder } from 'node:string_decoder';

import type { LogEntry } from '#contract/api/shard-reports.ts';

import { onOneLine } from './print.ts';

type Output = NodeJS.WritableStream & { readonly isTTY?: boolean; readonly destroyed?: boolean };

/** Writes, and waits while the reader is behind. A reader that closes the pipe, like `head`, is not an error. `signal` ends the wait. */
export async function writeTo(output: Output, data: string | Uint8Array, signal?: AbortSignal): Promise<void> {
  if (data.length === 0 || output.destroyed === true || output.write(data)) return;
  await once(output, 'drain', { signal }).catch(() => signal?.throwIfAborted());
}

/** What a program on another machine wrote must not steer the reader's terminal. Colours, tabs and line ends pass. */
export function safeForTerminal(text: string): string {
  // oxlint-disable-next-line no-control-regex -- the escape character is what this looks for
  return text.replaceAll(/(\x1b\[[\d;]*m)|[^\P{Cc}\n\r\t]/gu, (_, colour: string | undefined) => colour ?? '\ufffd');
}

/** A line that never ends is printed in pieces of this length. */
const MAX_PARTIAL_LINE_LENGTH = 16 * 1024;

interface Source {
  readonly label: string;
  readonly decoder: StringDecoder;
  /** The offset that the next entry has unless bytes were omitted. */
  next: number;
  /** The start of a line that has not ended yet. */
  held: string;
}

export interface LogPrinterOptions {
  /** Starts each line with its shard, for the logs of several. Otherwise the bytes pass unchanged, unless the output is a terminal. */
  readonly labelled: boolean;
  /** Entries of one stream of one attempt come without others between them, so a source is finished when another starts. */
  readonly inOrder: boolean;
  readonly output?: Output;
  readonly notes?: Output;
}

/** Prints log entries, and marks omitted bytes and each change of a shard's attempt. */
export class LogPrinter {
  readonly #options: Required<LogPrinterOptions>;
  readonly #sources = new Map<string, Source>();
  readonly #attempts = new Map<number, number>();

  constructor(options: LogPrinterOptions) {
    this.#options = { output: process.stdout, notes: process.stderr, ...options };
  }

  async print({ shard, attempt, device, stream, offset, base64 }: LogEntry): Promise<void> {
    const key = `${attempt} ${stream}`;
    if (this.#options.inOrder && !this.#sources.has(key)) await this.end();
    const source = this.#sources.get(key) ?? { label: `[${shard}] `, decoder: new StringDecoder('utf8'), next: 0, held: '' };
    this.#sources.set(key, source);
    const latest = this.#attempts.get(shard) ?? attempt;
    this.#attempts.set(shard, attempt);
    const which = attempt > latest ? 'another' : 'an earlier';
    if (attempt !== latest) await writeTo(this.#options.notes, `corpgrid: shard ${shard}: ${which} attempt, on ${onOneLine(device)}\n`);
    if (offset > source.next) await this.#write(source, Buffer.from(`\n[… ${offset - source.next} bytes omitted …]\n`));
    const bytes = Buffer.from(base64, 'base64');
    source.next = offset + bytes.length;
    await this.#write(source, bytes);
  }

  /** Prints the lines that have no end. */
  async end(): Promise<void> {
    for (const source of this.#sources.values()) if (source.held !== '') await this.#write(source, Buffer.from('\n'));
    this.#sources.clear();
  }

  async #write(source: Source, bytes: Buffer): Promise<void> {
    const { labelled, output } = this.#options;
    if (!labelled && output.isTTY !== true) return writeTo(output, bytes);
    let text = source.decoder.write(bytes);
    if (labelled) {
      const lines = (source.held + text).split('\n');
      source.held = (lines.at(-1) ?? '').length > MAX_PARTIAL_LINE_LENGTH ? '' : (lines.pop() ?? '');
      text = lines.map((line) => `${source.label}${line}\n`).join('');
    }
    await writeTo(output, output.isTTY === true ? safeForTerminal(text) : text);
  }
}
