import { setTimeout as sleep } from 'node:timers/promises';

import { type JobSummary, restsOnTrusted } from '#contract/api/live.ts';
import { GridError } from '#runtime/errors.ts';

import type { GridClient } from './grid-client.ts';
import { createProgress } from './print.ts';

const FIRST_POLL_MS = 100;
const LONGEST_POLL_MS = 1_000;
/** A coordinator that restarts is back within seconds; a follower outlives it. */
const PATIENCE_MS = 60_000;

export function isOver(job: JobSummary): boolean {
  return job.state === 'done' || job.state === 'failed' || job.state === 'cancelled';
}

/** A job whose shards wait while none runs is asked for the reason after this long: at first it is only new. */
const STILL_MS = 2_000;

function standsStill({ state, counts }: JobSummary): boolean {
  return (state === 'queued' || state === 'running') && counts.leased === 0 && counts.pending + counts.blocked + counts.voting > 0;
}

/** Why nothing of a job runs, for people; null while something does, or nothing should. */
export async function whyStill(client: Pick<GridClient, 'why'>, job: JobSummary): Promise<string | null> {
  if (!standsStill(job)) return null;
  const { shard, text } = await client.why(job.id);
  // Of shards that have a vote the other attempts may be running: then none of them is named.
  return shard === null && job.counts.pending + job.counts.blocked === 0 ? null : text;
}

/** Where a trusted device decided alone, nobody agreed with it. */
export function decidedWord(job: JobSummary): string {
  return restsOnTrusted(job) ? 'settled' : 'agreed';
}

export function progressLine(job: JobSummary, why: string | null): string {
  const { name, state, shards, counts } = job;
  const decided = `${counts.provisional + counts.sealed} of ${shards} ${decidedWord(job)}`;
  // What a job was left with when it ended neither runs nor waits any more.
  const [begun, untouched] = isOver(job) && state !== 'done' ? ['stopped', 'not run'] : ['running', 'waiting'];
  const failed = counts.failed > 0 ? `${counts.failed} failed, ` : '';
  const line = `${name}: ${state}, ${decided}, ${failed}${counts.leased + counts.voting} ${begun}, ${counts.pending + counts.blocked} ${untouched}`;
  return why === null ? line : `${line}: ${why}`;
}

/** Follows a job to its end, with progress on stderr; outlives a restart of the coordinator. */
export async function followJob(client: GridClient, id: string, onProgress?: (job: JobSummary) => void): Promise<JobSummary> {
  let stillSince = Number.POSITIVE_INFINITY;
  const look = async (): Promise<{ job: JobSummary; why: string | null }> => {
    const job = await client.job(id);
    stillSince = standsStill(job) ? Math.min(stillSince, Date.now()) : Number.POSITIVE_INFINITY;
    return { job, why: Date.now() - stillSince >= STILL_MS ? await whyStill(client, job) : null };
  };
  const last = await follow(look, {
    isOver: ({ job }) => isOver(job),
    lineOf: ({ job, why }) => progressLine(job, why),
    onProgress: onProgress && (({ job }) => onProgress(job)),
  });
  return last.job;
}

interface Following<T> {
  readonly isOver: (seen: T) => boolean;
  readonly lineOf: (seen: T) => string;
  /** Instead of the line. */
  readonly onProgress?: ((seen: T) => void) | undefined;
}

/** The same for anything that goes on in the grid. */
export async function follow<T>(look: () => Promise<T>, { isOver: ended, lineOf, onProgress }: Following<T>): Promise<T> {
  const progress = createProgress();
  let lostAt: number | null = null;
  try {
    for (let pause = FIRST_POLL_MS; ; pause = Math.min(pause * 1.5, LONGEST_POLL_MS)) {
      try {
        const seen = await look();
        lostAt = null;
        if (onProgress === undefined) progress.update(lineOf(seen));
        else onProgress(seen);
        if (ended(seen)) return seen;
      } catch (error) {
        if (!(error instanceof GridError) || error.status < 500) throw error;
        lostAt ??= Date.now();
        if (Date.now() - lostAt > PATIENCE_MS) throw error;
        progress.update('the grid does not answer, trying again ...');
      }
      await sleep(pause);
    }
  } finally {
    progress.end();
  }
}
