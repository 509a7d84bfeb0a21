import type { JobTiming } from '#contract/api/job-timing.ts';
import { mapShardCount, needsOf } from '#contract/jobs/job-spec.ts';
import type { JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

const MIN_SECONDS = 10;
/** A shard is long if it takes this many times the mean of the others. Equal shards that all run at once are not. */
const LONG_FACTOR = 2;

type Source = Pick<Store, 'shardTimes' | 'attemptsOf' | 'findJob'>;

/** What a job that ends at `at` has gained. Null, without a query, for a short job, a single shard, and an open job, which its client paces. */
export async function measureTiming(store: Source, { id, spec, submittedAt, upload }: JobRow, at: number): Promise<JobTiming | null> {
  const startedAt = upload?.startedAt ?? submittedAt;
  const seconds = (at - startedAt) / 1_000;
  if (seconds <= MIN_SECONDS || spec.open !== undefined || mapShardCount(spec) < 2) return null;
  const times = await store.shardTimes(id);
  if (times === null || times.shards < 2) return null;

  async function endOf(jobs: readonly string[]): Promise<number> {
    let end = submittedAt;
    for (const job of jobs) end = Math.max(end, (await store.findJob(job))?.finishedAt ?? end);
    return end;
  }
  const neededAt = await endOf(needsOf(spec));
  const builtAt = await endOf(spec.environmentBuild ? [spec.environmentBuild.job] : []);
  const [first] = await store.attemptsOf(id, times.firstShard);
  const phases: NonNullable<JobTiming['mostly']>[] = [
    { cause: 'upload', seconds: ((upload?.finishedAt ?? startedAt) - startedAt) / 1_000 },
    { cause: 'needs', seconds: (neededAt - submittedAt) / 1_000 },
    { cause: 'build', seconds: (builtAt - submittedAt) / 1_000 },
  ];
  // The time in which a job read its inputs from a bucket is not recorded, and must not pass for a queue.
  if (first !== undefined && spec.received?.imported === undefined)
    phases.push({ cause: 'queue', seconds: (first.leasedAt - Math.max(neededAt, builtAt)) / 1_000 });
  if (times.longestSeconds > (LONG_FACTOR * (times.seconds - times.longestSeconds)) / (times.shards - 1))
    phases.push({ cause: 'shard', seconds: times.longestSeconds, shard: times.longestShard });
  const [mostly] = phases.filter((phase) => phase.seconds > seconds / 2).sort((a, b) => b.seconds - a.seconds);
  return { seconds, shards: times.shards, shardSeconds: Number(times.seconds.toFixed(3)), ...(mostly && { mostly }) };
}
