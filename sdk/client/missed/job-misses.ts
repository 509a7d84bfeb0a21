import type { JobSummary } from '#contract/api/live.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { readScan, writeScan } from '#runtime/files/scan-cache.ts';

import type { CheckedShard } from '../capture/checked-shard.ts';
import type { GridClient } from '../grid-client.ts';
import { JobOrigin } from '../pack/job-origin.ts';
import { compareRecord, type Compared } from './compare-record.ts';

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

/** A job from another machine is compared with the current folder, which may have nothing to do with it. */
function assumedOrigin(): JobOrigin {
  const root = process.cwd();
  return {
    root,
    folder: root,
    inputs: [],
    shardFiles: [],
    moved: [],
    outFolders: [],
    outputs: [],
    isBare: true,
    software: 'machine',
    packedAt: Infinity,
  };
}

/** What a command that has tried to repair a captured job knows already. */
export interface KnownChecks {
  readonly shards: readonly CheckedShard[];
  readonly obstacle?: string | undefined;
}

type MissingJob = Pick<JobSummary, 'id' | 'session' | 'state' | 'shards' | 'isCaptured' | 'from'>;

async function compareJob(
  client: GridClient,
  job: MissingJob,
  recalled: JobOrigin | undefined,
  signal?: AbortSignal,
  known?: KnownChecks,
): Promise<Compared> {
  const record = await client.watchRecord(job.id, signal);
  const origin = recalled ?? assumedOrigin();
  const { isCaptured } = job;
  if (isCaptured !== true) return compareRecord(record, origin);
  const { capturedMisses, checkShards, NOT_CHECKED } = await import('../capture/check-job.ts');
  if (origin.isUnwatched ?? (recalled === undefined && record.unwatched + record.observations.length === 0))
    return { warnings: [], notes: [NOT_CHECKED] };
  const checked = known?.shards ?? (await checkShards(client, job, origin, signal));
  return capturedMisses(record, checked, origin, known?.obstacle);
}

/** A marked result stays marked in the jobs that use it. */
async function warningsOfSources(client: GridClient, { from = [] }: MissingJob, signal?: AbortSignal): Promise<string[]> {
  const warnings: string[] = [];
  for (const id of from) {
    const source = await client.job(id).catch((error: unknown) => {
      if (!(error instanceof GridError) || error.code !== 'NOT_FOUND') throw error;
    });
    if (source === undefined) continue;
    const { isCaptured, repairedBy } = source;
    const own = isCaptured ? (await missedBy(client, source, signal)).warnings : await warningsOfSources(client, source, signal);
    const repaired =
      repairedBy === undefined || own.length === 0 ? undefined : [`shards lacked files. Use its repair, job ${shortId(repairedBy)}`];
    warnings.push(...(repaired ?? own).map((text) => `in job ${shortId(id)}, whose results this job uses, ${text}`));
  }
  return warnings;
}

/** Its requests do not depend on the files of this machine. */
export async function missedBy(client: GridClient, job: MissingJob, signal?: AbortSignal, known?: KnownChecks): Promise<Compared> {
  const { id, session, state } = job;
  const origin = recallOrigin(id);
  try {
    const own = await compareJob(client, job, origin, signal, known);
    const missed = { ...own, warnings: [...own.warnings, ...(await warningsOfSources(client, job, signal))] };
    // An interactive job gets only notes: its user has seen the results, and JupyterLab looks for settings that it does not need.
    return session && state === 'done' ? { ...missed, warnings: [], notes: [...missed.warnings, ...missed.notes] } : missed;
  } catch (error) {
    if (!(error instanceof GridError) || signal?.aborted === true) throw error;
    return { warnings: [], notes: [`the files that the shards missed are not known: ${error.message}`] };
  }
}
