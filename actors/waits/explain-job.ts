import { suspensionText } from '#contract/api/interruptions.ts';
import type { WhyPending } from '#contract/jobs/why-pending.ts';
import type { GridError } from '#runtime/errors.ts';
import { DISPLACED } from '#store/history.ts';
import { emptyTally } from '#store/job-tally.ts';
import type { JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { shardAwaitingRetry } from './asked-shard.ts';
import { outlineOf } from './job-outline.ts';
import { quotaHold } from './quota-hold.ts';
import { readWhy, type WhySources } from './read-why.ts';

/** The answer to `--why`, for one shard or (null) for any. A job that waits for its environment also gets the reason of that build. */
export async function explainJob(sources: WhySources, job: JobRow, index: number | null): Promise<WhyPending> {
  const why = await whyOf(sources, job, index);
  const awaited = job.state === 'queued' && job.spec.builtEnvironment === undefined ? job.spec.environmentBuild : undefined;
  const build = awaited === undefined ? null : await sources.store.findJob(awaited.job);
  const ofBuild = build?.state === 'running' || build?.state === 'paused' ? await whyOf(sources, build, null) : null;
  return ofBuild === null || ofBuild.pending === 0 ? why : { ...why, text: `${why.text}: ${ofBuild.text}` };
}

async function whyOf({ store, placement, clock }: WhySources, job: JobRow, index: number | null): Promise<WhyPending> {
  const [devices, tallies] = await Promise.all([store.listDevices(), store.tallyJobs([job.id])]);
  const { counts, interruptions } = tallies.get(job.id) ?? emptyTally();
  const { why } = await readWhy({ store, placement, clock }, { job: outlineOf(job), index, counts, devices });
  const leased = index === null || !interruptions ? [] : (await store.attemptsOf(job.id, index)).filter((a) => a.state === 'leased');
  const suspended = index === null ? interruptions?.suspended : Number(leased.length > 0 && leased.every((one) => one.suspendedAt));
  if (!suspended || job.state !== 'running') return withMachineFault(store, why);
  const displaced = index === null ? interruptions?.displaced : Number(leased.some(({ reason }) => reason === DISPLACED));
  const others = index === null && (counts.pending > 0 || why.shard !== null) ? `; for the next shard, ${why.text}` : '';
  const quota = displaced && others === '' ? await quotaHold(store, job.id, clock.wall(), ['cores', 'running']) : null;
  return withMachineFault(store, { ...why, text: suspensionText(suspended, displaced) + (quota === null ? others : `; ${quota}`) });
}

/**
 * Adds a machine's fault to the explanation. A fault of a machine, such as a full cache, fails no shard. If it keeps a job waiting, only
 * this text tells the user its cause and fix.
 */
async function withMachineFault(store: Pick<Store, 'historyOf' | 'shardStates' | 'shardsOf'>, why: WhyPending): Promise<WhyPending> {
  if (why.eligible > 0 || !why.reasons.some(({ reason }) => reason === 'backoff' || reason === 'failed')) return why;
  // The history of one shard is cheap to read, unlike that of a large job.
  const index = why.shard ?? (await shardAwaitingRetry(store, why.job))?.index;
  const [last] = index === undefined ? [] : await store.historyOf(why.job, { index, limit: 1, trouble: true });
  return last?.event === 'released' && last.reason !== null ? { ...why, text: `${why.text}; the last attempt: ${last.reason}` } : why;
}

/** Names a full data disk as the reason why a job waits, unless something else holds the job back. `full` is null if the disk has room. */
export function withDiskHold(why: WhyPending, full: GridError | null): WhyPending {
  return full === null || why.hold !== 'none' ? why : { ...why, hold: 'disk', text: `${full.message}, the coordinator’s data folder` };
}
