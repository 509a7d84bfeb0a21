import { type JobWatchRecord, recordNotes } from '#contract/agent/watch-record.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { groupBy } from '#contract/group-by.ts';

import type { GridClient } from '../grid-client.ts';
import { printable } from '../missed/compare-record.ts';
import type { Missed } from '../missed/miss.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import { shardReportsOf } from '../results/fetch-results.ts';
import { ShardChecker } from './check-shards.ts';
import type { CheckedShard } from './checked-shard.ts';
import { describeChecks } from './describe-checks.ts';

/** Checks a captured job that has ended. */

export const NOT_CHECKED = 'the job was not checked for missing files, because of --watch off, so its results may differ from a local run';

export async function checkShards(
  client: GridClient,
  job: Pick<JobSummary, 'id' | 'shards'>,
  origin: JobOrigin,
  signal?: AbortSignal,
): Promise<CheckedShard[]> {
  const checker = new ShardChecker(origin);
  const shards: CheckedShard[] = [];
  for await (const page of shardReportsOf(client, job, signal)) shards.push(...(await checker.checkPage(client, job.id, page, signal)));
  return shards;
}

/** For a local run, whose merged record names only the first shard with each observation. */
export function checkMerged({ observations, unwatched }: JobWatchRecord, origin: JobOrigin): CheckedShard[] {
  const checker = new ShardChecker(origin);
  const shards = Array.from(
    groupBy(observations, ({ shard }) => shard),
    ([shard, own]) => {
      const failed = own.some((each) => each.failed);
      const record = {
        device: '',
        failed: true,
        observations: own.map(({ kind, subject, detail }): [string, string, string] => [kind, subject, detail]),
      };
      return { ...checker.check({ shard, seconds: null, output: null, device: null }, [record]), failed, isPartial: false };
    },
  );
  return unwatched === 0
    ? shards
    : [...shards, { shard: 0, seconds: null, failed: false, misses: [], withheld: [], gap: 'unrecorded', isPartial: false }];
}

/** The messages about a captured job. `obstacle` says why its marked shards were not repaired. */
export function capturedMisses(record: JobWatchRecord, shards: readonly CheckedShard[], origin: JobOrigin, obstacle?: string): Missed {
  const { warnings, notes } = describeChecks(shards, origin, new ShardChecker(origin).disk, obstacle);
  // The marks say what is incomplete.
  const others = recordNotes({ ...record, unwatched: 0, observations: record.observations.filter(({ kind }) => kind !== 'incomplete') });
  return { warnings: warnings.map(printable), notes: [...notes, ...others].map(printable) };
}
