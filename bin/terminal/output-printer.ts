import type { ShardReport } from '#contract/api/shard-reports.ts';
import { inOrderWithBytes } from '#sdk/client/results/output-batches.ts';
import { type OpenOutput, outputBytes, partOf } from '#sdk/client/results/shard-output.ts';

import { safeForTerminal, writeTo } from './log-printer.ts';

/** Small outputs are joined up to this size, because a write costs more than a short line does. */
const BLOCK_BYTES = 64 * 1024;

/** Prints the standard output of shards. */
export class OutputPrinter {
  /** Whether the cursor of the terminal is behind output that has no line end. */
  isMidLine = false;
  readonly #open: OpenOutput;
  readonly #signal: AbortSignal;
  readonly #decoder = new TextDecoder();

  constructor(open: OpenOutput, signal: AbortSignal) {
    this.#open = open;
    this.#signal = signal;
  }

  /** Prints the stdout of each shard that has kept it, in the given order. @throws what `outputBytes` throws */
  async print(reports: readonly ShardReport[]): Promise<void> {
    const block: Uint8Array[] = [];
    let size = 0;
    try {
      for await (const report of inOrderWithBytes(
        reports.flatMap((each) => partOf(each, 'stdout') ?? []),
        this.#open,
      )) {
        for await (const chunk of outputBytes(report, this.#open)) {
          block.push(chunk);
          if ((size += chunk.length) < BLOCK_BYTES) continue;
          size = 0;
          await this.#write(Buffer.concat(block.splice(0)));
        }
      }
    } finally {
      await this.#write(Buffer.concat(block));
    }
  }

  #write(bytes: Buffer): Promise<void> {
    if (!process.stdout.isTTY) return writeTo(process.stdout, bytes, this.#signal);
    if (bytes.length > 0) this.isMidLine = bytes.at(-1) !== 0x0a;
    return writeTo(process.stdout, safeForTerminal(this.#decoder.decode(bytes, { stream: true })), this.#signal);
  }
}
