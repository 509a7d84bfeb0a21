import type { JobSummary } from '#contract/api/live.ts';
import { MAX_SHARD_REPORTS, type ShardReport } from '#contract/api/shard-reports.ts';
import { partialRecord } from '#contract/jobs/results-layout.ts';
import { GridError } from '#runtime/errors.ts';

import { bytesOf, type GridClient } from '../grid-client.ts';
import { currentUpdate } from '../job-updates.ts';
import { type ResultSource, type SavedResults, saveResults } from './save-results.ts';
import type { OpenOutput } from './shard-output.ts';
import type { Staging } from './staging.ts';

export interface FetchedResults extends Partial<Pick<SavedResults, 'files' | 'relocated' | 'empty'>> {
  readonly folder: string;
  /** Shards with a result. */
  readonly outputs: number;
  readonly receipts: number;
  /** Shards without a result; left out if the job is done. */
  readonly missing?: number;
  /** Another job whose results the folder held before. */
  readonly replaced?: string;
}

export interface FetchOptions {
  /** Also accept a job that was stopped by a failure or cancelled, and download the outputs that it has. */
  readonly partial?: boolean;
  /** Called before each download. `number` counts from 1. */
  readonly onOutput?: (number: number, total: number) => void;
  readonly signal?: AbortSignal | undefined;
  /** Outputs that were downloaded while the job ran. */
  readonly staging?: Staging | undefined;
}

/** The reports of all shards of a job, a page at a time. */
export async function* shardReportsOf(client: GridClient, job: Pick<JobSummary, 'id' | 'shards'>): AsyncGenerator<readonly ShardReport[]> {
  for (let from = 0; from < job.shards; from += MAX_SHARD_REPORTS) yield await client.shardReports(job.id, from);
}

export function outputOpener(client: GridClient, job: string, signal?: AbortSignal): OpenOutput {
  return async (shard) => bytesOf(await client.output(job, shard), signal);
}

/**
 * Downloads the results of a job into a folder; `saveResults` says what happens to the files that are there.
 *
 * @throws GridError CONFLICT while the job has no final results, UNREACHABLE, and BAD_REQUEST if the folder cannot be written
 */
export async function fetchResults(client: GridClient, id: string, folder: string, options: FetchOptions = {}): Promise<FetchedResults> {
  const { job, sealed: hasReceipts } = await currentUpdate(client, id);
  const hasEnded = job.state === 'failed' || job.state === 'cancelled';
  if (!hasReceipts && !(options.partial === true && hasEnded)) {
    throw new GridError('CONFLICT', `job ${id} is ${job.state}: results are final once it is done`, {
      fix: hasEnded
        ? '`corpgrid retry ID --failed` runs what is missing; `--partial` fetches the outputs that it has'
        : '`corpgrid jobs ID` shows its progress',
    });
  }
  const { signal, staging } = options;
  async function* receipts(): AsyncGenerator<Uint8Array> {
    yield* bytesOf(await client.openReceipts(job.id), signal);
  }
  const source: ResultSource = {
    job: job.id,
    mergeShard: job.hasMerge ? job.shards - 1 : null,
    pages: shardReportsOf(client, job),
    open: outputOpener(client, job.id, signal),
    record(outputs, missing) {
      if (hasReceipts) return { name: 'receipts', contents: receipts() };
      return { name: 'partial', contents: partialRecord(job, outputs, missing) };
    },
  };
  const total = job.counts.provisional + job.counts.sealed;
  const { outputs, missing, replaced, ...files } = await saveResults(folder, source, {
    signal,
    staging,
    onOutput: (number) => options.onOutput?.(number, total),
  });
  return {
    folder,
    outputs,
    receipts: hasReceipts ? outputs : 0,
    ...(hasEnded && { missing }),
    ...(job.hasOutputs && files),
    ...(replaced !== null && { replaced }),
  };
}
