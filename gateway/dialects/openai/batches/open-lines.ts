import type { Host } from '#runtime/actor/host.ts';

import type { BatchLine } from './batch-object.ts';

/** How long a batch keeps its input in memory without a response. Reading it again takes seconds, and a slow completion minutes. */
const IDLE_MS = 120_000;

export interface OpenLinesOptions {
  readonly host: Pick<Host, 'scheduler'>;
  /** Reads the input again once there is capacity for it. Returns no lines if the batch has ended meanwhile. */
  readonly read: () => Promise<readonly BatchLine[]>;
  /** Releases the input's share of the memory limit for other batches. */
  readonly releaseMemory: () => void;
}

/**
 * The lines of a batch that have not been started.
 *
 * in memory ──no response for IDLE_MS, or the last line is taken──▶ released ──the next line is needed──▶ read again
 *
 * The batch's concurrent loops keep the lines that they took, and retry them while the model is unavailable. The first response makes a
 * loop ask for its next line, which reads the input again.
 */
export class OpenLines {
  readonly #options: OpenLinesOptions;
  /** The indices of the open lines in the input. */
  readonly #open: readonly number[];
  #at = 0;
  #lines: readonly BatchLine[] | null;
  #reading: Promise<void> | null = null;
  #idleTimer: { cancel(): void } | undefined;

  /** @param done the indices of the lines that already have a result */
  constructor(options: OpenLinesOptions, lines: readonly BatchLine[], done: ReadonlySet<number>) {
    this.#options = options;
    this.#open = Array.from(lines, (_, line) => line).filter((line) => !done.has(line));
    this.#lines = lines;
    this.restartIdleTimer();
  }

  /** Whether the input must be read again for the next line, which may have to wait for other batches. */
  get needsReread(): boolean {
    return this.#lines === null && this.#at < this.#open.length;
  }

  /** The next line, or null if none is left. */
  async next(): Promise<{ readonly line: number; readonly request: BatchLine } | null> {
    while (this.needsReread) await (this.#reading ??= this.#readAgain());
    const line = this.#open[this.#at];
    const request = line === undefined ? undefined : this.#lines?.[line];
    if (line === undefined || request === undefined) return null;
    this.#at += 1;
    if (this.#at === this.#open.length) this.#releaseInput();
    return { line, request };
  }

  /** Call it when a line has finished. */
  restartIdleTimer(): void {
    this.#idleTimer?.cancel();
    if (this.#lines !== null) this.#idleTimer = this.#options.host.scheduler.after(IDLE_MS, () => this.#releaseInput());
  }

  close(): void {
    this.#idleTimer?.cancel();
  }

  #releaseInput(): void {
    this.#idleTimer?.cancel();
    this.#lines = null;
    this.#options.releaseMemory();
  }

  async #readAgain(): Promise<void> {
    this.#lines = await this.#options.read();
    this.#reading = null;
    this.restartIdleTimer();
  }
}
