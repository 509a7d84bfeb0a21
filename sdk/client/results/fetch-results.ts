import { writeFile } from 'node:fs/promises';

import { isOver } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { MAX_SHARD_REPORTS, type ResultPart, type ShardReport } from '#contract/api/shard-reports.ts';
import { partialRecord } from '#contract/jobs/results-layout.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError } from '#runtime/errors.ts';

import { followJob } from '../follow-job.ts';
import { retrying } from '../follow.ts';
import { bytesOf, type GridClient } from '../grid-client.ts';
import { batchOpener } from './output-batches.ts';
import { resumingOpener } from './resume-output.ts';
import type { ResultSource, SavedResults } from './save-results.ts';
import type { OpenOutput } from './shard-output.ts';
import { saveSourceReceipts } from './source-receipts.ts';
import type { Staging } from './staging.ts';

export interface FetchedResults extends Partial<SavedResults> {
  readonly folder: string;
  /** Shards with a result. */
  readonly outputs: number;
  readonly receipts: number;
  /** Shards without a result; left out if the job is done. */
  readonly missing?: number;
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
export async function* shardReportsOf(
  client: GridClient,
  job: Pick<JobSummary, 'id' | 'shards'>,
  signal?: AbortSignal,
): AsyncGenerator<readonly ShardReport[]> {
  for (let from = 0; from < job.shards; from += MAX_SHARD_REPORTS) yield await retrying(() => client.shardReports(job.id, from), signal);
}

export function outputOpener(client: GridClient, job: string, signal?: AbortSignal, untilOver?: () => Promise<unknown>): OpenOutput {
  const requestList = (shard: number, part?: ResultPart['part']): Promise<Response> => client.outputChunks(job, shard, signal, part);
  const options = { untilOver, requestList, signal, link: client.downlink };
  const opener = (more: { query?: { checked: false } }): OpenOutput =>
    resumingOpener(
      (shard, ended, range, headers, part) => client.downloadOutput(job, shard, { signal: ended, range, headers, ...more }, part),
      options,
    );
  return Object.assign(opener({}), { unchecked: opener({ query: { checked: false } }), batch: batchOpener(client, job, signal) });
}

export function notFinalError(job: JobSummary): GridError {
  return new GridError('CONFLICT', `job ${shortId(job.id)} is ${job.state}: results are final once it is done`, {
    fix: isOver(job)
      ? `\`corpgrid retry ${shortId(job.id)} --failed\` runs what is missing; \`--partial\` fetches the outputs that it has`
      : 'add --wait to follow it until then',
  });
}

/**
 * Downloads the results of a job into a folder; `saveResults` says what happens to the files that are there. The download
 * continues through an outage of the grid of up to a minute.
 *
 * @throws GridError CONFLICT while the job has no final results, UNREACHABLE, and BAD_REQUEST if the folder cannot be written
 */
export async function fetchResults(client: GridClient, id: string, folder: string, options: FetchOptions = {}): Promise<FetchedResults> {
  const { job, sealed: hasReceipts } = await client.jobUpdate(id, {});
  const hasEnded = job.state === 'failed' || job.state === 'cancelled';
  if (!hasReceipts && !(options.partial === true && hasEnded)) throw notFinalError(job);
  const { signal, staging } = options;
  // After an outage the receipts are downloaded from the start, because their proofs change as the manifest log grows.
  const writeReceipts = (file: string): Promise<void> =>
    retrying(async () => writeFile(file, bytesOf(await client.downloadReceipts(job.id), signal)), signal);
  const source: ResultSource = {
    job: job.id,
    inherits: job.inherited?.job,
    mergeShard: job.hasMerge ? job.shards - 1 : null,
    pages: shardReportsOf(client, job, signal),
    open: outputOpener(client, job.id, signal, () => followJob(client, job.id, {}, signal)),
    openFailed: resumingOpener((shard, ended, range, headers) => client.failedFiles(job.id, shard, ended, range, headers), {
      signal,
      link: client.downlink,
    }),
    // Any doubt keeps the earlier files.
    isOnGrid: (other) =>
      client.lostOutputs(other).then(
        ({ shards }) => shards.length === 0,
        () => false,
      ),
    finish: () => saveSourceReceipts(client, job, folder, signal),
    record(outputs, missing, hasLost) {
      if (hasReceipts && !hasLost) return { name: 'receipts', write: writeReceipts };
      return { name: 'partial', write: (file) => writeFile(file, partialRecord(job, outputs, missing)) };
    },
  };
  const total = job.counts.provisional + job.counts.sealed;
  // A run that only prints does not load this.
  const { saveResults } = await import('./save-results.ts');
  const { outputs, missing, files, relocated, empty, ...rest } = await saveResults(folder, source, {
    signal,
    staging,
    onOutput: (number) => options.onOutput?.(number, total),
  });
  return {
    folder,
    outputs,
    receipts: hasReceipts ? outputs : 0,
    ...(hasEnded && { missing }),
    // An interactive job (`session`) need not change any file, so empty outputs get no warning.
    ...((job.hasOutputs === true || files > 0) && { files, relocated, empty: job.session ? 0 : empty }),
    ...rest,
  };
}
