import type { Host } from '#runtime/actor/host.ts';

import type { BatchLine } from './batch-object.ts';

/** So long a batch keeps its input in memory while none of its lines is answered. Reading it again takes seconds, a slow answer minutes. */
const STILL_MS = 120_000;

export interface OpenLinesOptions {
  readonly host: Pick<Host, 'scheduler'>;
  /** Reads the input again once there is capacity for it. Returns no lines if the batch has ended meanwhile. */
  readonly read: () => Promise<readonly BatchLine[]>;
  /** Releases its capacity for other batches. */
  readonly letGo: () => void;
}

/**
 * The lines of a batch that nobody has asked yet.
 *
 * in memory ──no answer for STILL_MS, or the last one is handed out──▶ let go ──the next one is wanted──▶ read again
 *
 * Lines that were handed out are with those who ask them, again and again while their model is away. The first answer that they get is what
 * brings the others back.
 */
export class OpenLines {
  readonly #options: OpenLinesOptions;
  /** Their numbers in the input. */
  readonly #open: readonly number[];
  #at = 0;
  #lines: readonly BatchLine[] | null;
  #reading: Promise<void> | null = null;
  #still: { cancel(): void } | undefined;

  /** @param done numbers of lines that have an answer */
  constructor(options: OpenLinesOptions, lines: readonly BatchLine[], done: ReadonlySet<number>) {
    this.#options = options;
    this.#open = Array.from(lines, (_, line) => line).filter((line) => !done.has(line));
    this.#lines = lines;
    this.getsOn();
  }

  /** The next one has to be read first, and that may have to wait for others. */
  get away(): boolean {
    return this.#lines === null && this.#at < this.#open.length;
  }

  /** Null: there is none. */
  async next(): Promise<{ readonly line: number; readonly asked: BatchLine } | null> {
    while (this.away) await (this.#reading ??= this.#readAgain());
    const line = this.#open[this.#at];
    const asked = line === undefined ? undefined : this.#lines?.[line];
    if (line === undefined || asked === undefined) return null;
    this.#at += 1;
    if (this.#at === this.#open.length) this.#letGo();
    return { line, asked };
  }

  /** One was answered. */
  getsOn(): void {
    this.#still?.cancel();
    if (this.#lines !== null) this.#still = this.#options.host.scheduler.after(STILL_MS, () => this.#letGo());
  }

  close(): void {
    this.#still?.cancel();
  }

  #letGo(): void {
    this.#still?.cancel();
    this.#lines = null;
    this.#options.letGo();
  }

  async #readAgain(): Promise<void> {
    this.#lines = await this.#options.read();
    this.#reading = null;
    this.getsOn();
  }
}
