import { LOG_HEAD_BYTES, LogStream } from '#contract/agent/attempt-report.ts';
import type { LogEntry } from '#contract/api/shard-reports.ts';

import { LogPrinter } from './log-printer.ts';
import { note } from './print.ts';

/** A machine that cannot watch commands sends no record, so the log does not wait for one any longer. */
const MAX_HELD_MS = 8_000;

const startsWith = (whole: Buffer, start: Buffer): boolean => whole.subarray(0, start.length).equals(start);

/** Shows the log of a single shard on stderr. It can hold entries back, and it does not show again what a repair writes again. */
export class LiveLog {
  #printer = LiveLog.#newPrinter();
  #held: LogEntry[] = [];
  #firstAt: number | undefined;
  /** The start of each stream, as it was printed. */
  #printed = { stdout: Buffer.alloc(0), stderr: Buffer.alloc(0) };
  /** How many bytes of each stream were printed for earlier jobs. Undefined until the present job's log is compared with them. */
  #skipped: Record<LogStream, number> | undefined = { stdout: 0, stderr: 0 };

  static #newPrinter(): LogPrinter {
    return new LogPrinter({ labelled: false, inOrder: false, output: process.stderr });
  }

  add(entry: LogEntry): void {
    this.#firstAt ??= performance.now();
    this.#held.push(entry);
  }

  /** Discards the held entries. The next ones are those of a repair. */
  restart(): void {
    this.#printer = LiveLog.#newPrinter();
    this.#held = [];
    this.#firstAt = undefined;
    this.#skipped = undefined;
  }

  /** Prints the entries of a running shard. `isUnchecked`: it has sent no record yet. */
  async advance(isUnchecked: boolean): Promise<void> {
    if (isUnchecked && performance.now() - (this.#firstAt ?? Infinity) < MAX_HELD_MS) return;
    const texts = this.#skipped ? [] : LogStream.options.map((stream) => [this.#heldOf(stream), this.#printed[stream]] as const);
    const isBehind = texts.some(([held, printed]) => held.length < printed.length);
    const mayBeEqual = texts.every(([held, printed]) => startsWith(held, printed.subarray(0, held.length)));
    if (!isBehind || !mayBeEqual) await this.flush();
  }

  async flush(): Promise<void> {
    const skipped = (this.#skipped ??= this.#compare());
    for (const entry of this.#held.splice(0)) {
      const { stream } = entry;
      const offset = Math.max(entry.offset, skipped[stream]);
      const bytes = Buffer.from(entry.base64, 'base64').subarray(offset - entry.offset);
      if (offset === this.#printed[stream].length && offset < LOG_HEAD_BYTES)
        this.#printed[stream] = Buffer.concat([this.#printed[stream], bytes]);
      await this.#printer.print({ ...entry, offset: offset - skipped[stream], base64: bytes.toString('base64') });
    }
  }

  #heldOf(stream: LogStream): Buffer {
    return Buffer.concat(this.#held.flatMap((entry) => (entry.stream === stream ? Buffer.from(entry.base64, 'base64') : [])));
  }

  #compare(): Record<LogStream, number> {
    if (!LogStream.options.every((stream) => startsWith(this.#heldOf(stream), this.#printed[stream]))) {
      note('the messages above are those of the discarded attempt; those of the repair follow');
      this.#printed = { stdout: Buffer.alloc(0), stderr: Buffer.alloc(0) };
    }
    return { stdout: this.#printed.stdout.length, stderr: this.#printed.stderr.length };
  }
}
