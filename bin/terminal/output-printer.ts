import type { JobSummary } from '#contract/api/live.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { readLogs } from '#sdk/client/read-logs.ts';
import { inOrderWithBytes } from '#sdk/client/results/output-batches.ts';
import { type OpenOutput, outputBytes, partOf } from '#sdk/client/results/shard-output.ts';

import { safeForTerminal, writeTo } from './log-printer.ts';
import { note } from './print.ts';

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

  /** Prints the stdout of a job's only shard if that has failed, so that only its log has it. Several shards print only their results. */
  async printFailed(client: GridClient, job: JobSummary): Promise<void> {
    const [report] = job.state === 'failed' && job.shards === 1 ? await client.shardReports(job.id, 0, 1) : [];
    if (report?.failure === undefined || partOf(report, 'stdout') !== undefined) return;
    let end = 0;
    let omitted = 0;
    await readLogs(client, job.id, { shard: 0, stream: 'stdout' }, ({ attempt, offset, base64 }) => {
      if (attempt !== (report.attempt ?? attempt)) return undefined;
      const bytes = Buffer.from(base64, 'base64');
      omitted += offset - end;
      end = offset + bytes.length;
      return this.#write(bytes);
    });
    if (this.isMidLine) note('');
    this.isMidLine = false;
    if (omitted > 0) note(`warning: stdout is incomplete: the log of the failed command lacks ${omitted} of its ${end} bytes`);
  }

  #write(bytes: Buffer): Promise<void> {
    if (!process.stdout.isTTY) return writeTo(process.stdout, bytes, this.#signal);
    if (bytes.length > 0) this.isMidLine = bytes.at(-1) !== 0x0a;
    return writeTo(process.stdout, safeForTerminal(this.#decoder.decode(bytes, { stream: true })), this.#signal);
  }
}
