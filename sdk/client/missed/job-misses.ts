import { type JobWatchRecord, recordNotes } from '#contract/agent/watch-record.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import { readScan, writeScan } from '#runtime/files/scan-cache.ts';

import type { CheckedShard } from '../capture/checked-shard.ts';
import type { GridClient } from '../grid-client.ts';
import type { PackedJob } from '../pack-job.ts';
import { listed } from '../pack/amounts.ts';
import { JobOrigin } from '../pack/job-origin.ts';
import { type Missed, printable } from './miss.ts';

/**
 * Compares the paths that a job's shards looked for with its origin: the local folder from which it was submitted. The origin is cached on
 * disk, so this also works days later and from another folder.
 */

/** The latest origins by job id, in case the cache on disk cannot be written. */
const recent = new Map<string, JobOrigin>();
const MAX_RECENT = 64;

export function rememberOrigin(job: string, origin: JobOrigin | undefined): void {
  if (origin === undefined) return;
  recent.set(job, origin);
  evictOldest(recent, MAX_RECENT);
  writeScan(`origin-${job}`, JSON.stringify(origin));
}

export function recallOrigin(job: string): JobOrigin | undefined {
  return recent.get(job) ?? ifPossible(() => JobOrigin.parse(JSON.parse(readScan(`origin-${job}`) ?? '')));
}

const stepKey = (schedule: string, step: string): string => sha256Of(Buffer.from(JSON.stringify([schedule, step])));

/** The runs of a schedule are compared with the folder from which it was created. Nothing repairs them. */
export function rememberSchedule(name: string, jobs: readonly Pick<PackedJob, 'spec' | 'origin'>[]): void {
  for (const { spec, origin } of jobs) rememberOrigin(stepKey(name, spec.name), origin);
}

/** What a command that has tried to repair a job knows already. */
export interface KnownChecks {
  readonly record: JobWatchRecord;
  readonly shards: readonly CheckedShard[];
  readonly obstacle?: string | undefined;
}

type MissingJob = Pick<JobSummary, 'id' | 'name' | 'schedule' | 'session' | 'state' | 'shards' | 'repairedBy' | 'from'>;

const notChecked = (why: string): string => `not checked: ${why}`;

/** Without the user's disk, only the use of a stand-in is known to be a miss. */
function withoutOrigin(record: JobWatchRecord): Missed {
  const { observations } = record;
  const unsent = observations.filter(({ kind }) => kind === 'unsent');
  const names = listed(unsent.map(({ subject }) => subject));
  const fix = 'Send each with --input, or hide it with --exclude';
  const isChecked = observations.some(({ kind }) => kind === 'checked');
  return {
    warnings: unsent.slice(0, 1).map(({ shard }) => printable(`the result is not the local one: shard ${shard} lacked ${names}. ${fix}`)),
    notes: [...(isChecked ? [notChecked('the job was not submitted from here')] : []), ...recordNotes(record).map(printable)],
  };
}

async function compareJob(client: GridClient, job: MissingJob, signal?: AbortSignal, known?: KnownChecks): Promise<Missed> {
  const origin = recallOrigin(job.schedule === undefined ? job.id : stepKey(job.schedule.name, job.name));
  if (origin?.isUnwatched) return { warnings: [], notes: [notChecked('the job has --watch off')] };
  const record = known?.record ?? (await client.watchRecord(job.id, signal));
  if (origin === undefined) return withoutOrigin(record);
  // A user has seen the results of an interactive job, and JupyterLab looks for settings that it does not need.
  if (job.session) return { warnings: [], notes: recordNotes(record).map(printable) };
  const { capturedMisses, checkJob } = await import('../capture/check-job.ts');
  const { shards } = known ?? (await checkJob(client, job, origin, signal, record));
  const missed = capturedMisses(record, shards, origin, known?.obstacle, job.shards);
  if (!origin.lacksTimes) return missed;
  return { ...missed, notes: [...missed.notes, notChecked('the job has too many files to keep their times, so all have 2020-01-01')] };
}

/** A result that is not the local one stays so in the jobs that use it. */
async function warningsOfSources(client: GridClient, { from = [] }: MissingJob, signal?: AbortSignal): Promise<string[]> {
  const warnings: string[] = [];
  for (const id of from) {
    const source = await client.job(id).catch((error: unknown) => {
      if (!(error instanceof GridError) || error.code !== 'NOT_FOUND') throw error;
    });
    if (source === undefined) continue;
    const { repairedBy } = source;
    const own = (await missedBy(client, source, signal)).warnings;
    const repaired =
      repairedBy === undefined || own.length === 0 ? undefined : [`shards lacked files. Use its repair, job ${shortId(repairedBy)}`];
    warnings.push(...(repaired ?? own).map((text) => `in job ${shortId(id)}, whose results this job uses, ${text}`));
  }
  return warnings;
}

/** Its requests do not depend on the files of this machine. */
export async function missedBy(client: GridClient, job: MissingJob, signal?: AbortSignal, known?: KnownChecks): Promise<Missed> {
  try {
    const own = await compareJob(client, job, signal, known);
    return { ...own, warnings: [...own.warnings, ...(await warningsOfSources(client, job, signal))] };
  } catch (error) {
    if (!(error instanceof GridError) || signal?.aborted === true) throw error;
    return { warnings: [], notes: [notChecked(`the records could not be read: ${error.message}`)] };
  }
}
