import { type JobWatchRecord, type Observation, recordNotes } from '#contract/agent/watch-record.ts';
import type { JobSummary } from '#contract/api/live.ts';

import { retrying } from '../follow.ts';
import type { GridClient } from '../grid-client.ts';
import { type Missed, printable } from '../missed/miss.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import { shardReportsOf } from '../results/fetch-results.ts';
import { rememberListing } from './capture-list.ts';
import { ShardChecker } from './check-shards.ts';
import { type CheckedShard, type Difference, isRemarkable } from './checked-shard.ts';
import { describeChecks } from './describe-checks.ts';

/** Checks a job that has ended. */

export async function checkJob(
  client: GridClient,
  job: Pick<JobSummary, 'id' | 'shards'>,
  origin: JobOrigin,
  signal?: AbortSignal,
  given?: JobWatchRecord,
): Promise<{ record: JobWatchRecord; shards: CheckedShard[] }> {
  const record = given ?? (await retrying(() => client.watchRecord(job.id, signal), signal));
  if (record.observations.some(({ kind }) => kind === 'listed')) rememberListing(origin.root, origin.command);
  // The merged record shows at once that most jobs have missed nothing. An input that has moved is compared for each shard.
  if (origin.moved.length + (await checkMerged(record, origin)).length === 0) return { record, shards: [] };
  const checker = new ShardChecker(origin);
  const shards: CheckedShard[] = [];
  for await (const page of shardReportsOf(client, job, signal)) shards.push(...(await checker.checkPage(client, job.id, page, signal)));
  return { record, shards };
}

/** Says what each shard needs besides its own observations. */
const SHARED_KINDS = ['checked', 'source', 'packages'];

/** A merged record names only the first shard with each observation. */
export async function checkMerged({ observations, unwatched }: JobWatchRecord, origin: JobOrigin): Promise<CheckedShard[]> {
  const checker = new ShardChecker(origin);
  await checker.prepare(observations.map(({ kind, subject, detail }) => [kind, subject, detail]));
  const shared = observations.filter(({ kind }) => SHARED_KINDS.includes(kind));
  // Each shard may have a text file of its own, and each group repeats the shared observations.
  const firstWithText = observations.find(({ kind }) => kind === 'text')?.shard ?? 0;
  const shards = Array.from(
    Map.groupBy(observations, ({ kind, shard }) => (kind === 'text' ? firstWithText : shard)),
    ([shard, own]) => {
      const all = [...own, ...shared].map(({ kind, subject, detail }): Observation => [kind, subject, detail]);
      const checked = checker.check({ shard, seconds: null, output: null, device: null }, [
        { device: '', failed: true, observations: all },
      ]);
      return { ...checked, failed: own.some((each) => each.failed) };
    },
  );
  const unrecorded = { shard: 0, seconds: null, failed: false, misses: [], withheld: [], gap: 'unrecorded' };
  return [...shards.filter(isRemarkable), ...(unwatched === 0 ? [] : [unrecorded])];
}

/** The messages about a job of `total` shards. `obstacle` says why its marked shards were not repaired. */
export function capturedMisses(
  record: JobWatchRecord,
  shards: readonly CheckedShard[],
  origin: JobOrigin,
  obstacle?: string,
  total = 1,
): Missed {
  const isUntouched = ({ kind }: Difference): boolean => kind === 'untouched';
  // A command may choose among the files by itself.
  const hasTouched = shards.filter(({ failed, withheld }) => !failed && withheld.some(isUntouched)).length < total;
  const judged = shards.map((each) => (hasTouched ? { ...each, withheld: each.withheld.filter((one) => !isUntouched(one)) } : each));
  const { warnings, notes } = describeChecks(judged, origin, new ShardChecker(origin).disk, obstacle);
  return { warnings: warnings.map(printable), notes: [...notes, ...recordNotes(record)].map(printable) };
}
