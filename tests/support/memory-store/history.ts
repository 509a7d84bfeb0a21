import { DEFAULT_RUN_MIB } from '#contract/agent/auto-memory.ts';
import type { JobInterruptions } from '#contract/api/live.ts';
import { fenceText } from '#contract/primitives.ts';
import { DISPLACED, NORMAL_EVENTS, NORMAL_REASONS, NOT_NEEDED, RECLAIMED, type HistoryRow, type HistoryMethods } from '#store/history.ts';
import { marksOf } from '#store/rules/attempt-rules.ts';
import { attemptsOfShard, type MemoryAttempt, type Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

function historyOf({ fence, index, device, leasedAt, endedAt, state, reason, ...others }: MemoryAttempt): HistoryRow[] {
  const marks = marksOf({ state, ...others });
  const began: HistoryRow = { at: leasedAt, index, device, fence, event: 'leased', reason: null, ...marks };
  return endedAt === null ? [began] : [began, { at: endedAt, index, device, fence, event: state, reason, ...marks }];
}

const isProblem = ({ event, reason }: HistoryRow): boolean => !NORMAL_EVENTS.includes(event) && !NORMAL_REASONS.includes(reason);

const newestFirst = (a: HistoryRow, b: HistoryRow): number => b.at - a.at || b.fence.seq - a.fence.seq || (a.event < b.event ? 1 : -1);

export function countInterruptions(tables: Tables, id: string): JobInterruptions | null {
  const hasEnded = ({ state }: MemoryAttempt): boolean => state !== 'leased' && state !== 'voted';
  const disturbed = (tables.jobs.get(id)?.shards ?? [])
    .flatMap((shard) => attemptsOfShard(tables, shard))
    .filter((a) => hasEnded(a) || (a.copyOf ?? a.suspendedAt ?? a.suspendedMs) !== undefined);
  if (disturbed.length === 0) return null;
  const usageOf = (a: MemoryAttempt) => tables.attemptUsage.get(fenceText(a.fence));
  const others = (a: MemoryAttempt) => attemptsOfShard(tables, { id: a.shardId });
  const leased = (a: MemoryAttempt) => others(a).filter(({ state }) => state === 'leased');
  const shards = (has: (a: MemoryAttempt) => boolean): number => new Set(disturbed.filter(has).map(({ index }) => index)).size;
  const seconds = (msOf: (a: MemoryAttempt) => number | undefined): number => disturbed.reduce((sum, a) => sum + (msOf(a) ?? 0), 0) / 1_000;
  const follows = (a: MemoryAttempt, { copyOf, fence: { seq }, leasedAt }: MemoryAttempt): boolean =>
    copyOf === undefined && (seq > (usageOf(a)?.replacedAfter ?? Infinity) || (seq > a.fence.seq && leasedAt >= (a.endedAt ?? Infinity)));
  const ended = disturbed.filter((a) => a.copyOf === undefined && ![null, NOT_NEEDED, RECLAIMED, DISPLACED].includes(a.reason));
  const isSuspended = (a: MemoryAttempt) => a.state === 'leased' && leased(a).every(({ suspendedAt }) => suspendedAt !== undefined);
  const displaced = shards((a) => a.reason === DISPLACED && isSuspended(a));
  return {
    suspended: shards(isSuspended),
    ...(displaced > 0 && { displaced }),
    requeued: shards((a) => (tables.jobs.get(id)?.shards[a.index]?.wanted ?? 0) > 0 && leased(a).length === 0),
    copies: disturbed.filter(({ copyOf }) => copyOf !== undefined).length,
    restarts: ended.filter((a) => others(a).some((b) => follows(a, b))).length,
    lostSeconds: Math.ceil(seconds((a) => (a.state === 'voted' || a.state === 'failed' ? 0 : usageOf(a)?.counted?.lostMs))),
    suspendedSeconds: Math.round(seconds((a) => a.suspendedMs)),
  };
}

export function historyMethods(connection: Connection, tables: Tables): HistoryMethods {
  return {
    grownShards: (job) =>
      connection.read('grownShards', () =>
        (tables.jobs.get(job)?.shards ?? []).flatMap(({ id, index, state, wanted, memoryMiB = 0 }) => {
          if (memoryMiB <= DEFAULT_RUN_MIB || (state !== 'leased' && state !== 'voting')) return [];
          const last = attemptsOfShard(tables, { id }).findLast((a) => a.state === 'released' || a.state === 'failed');
          return last === undefined ? [] : { index, memoryMiB, isWaiting: wanted > 0, fence: last.fence };
        }),
      ),
    countInterruptions: (id) => connection.read('countInterruptions', () => countInterruptions(tables, id)),
    historyOf: (id, { index, limit, trouble }) =>
      connection.read('historyOf', () => {
        const job = tables.jobs.get(id);
        if (job === undefined) return [];
        const attempts = job.shards.flatMap((shard) => attemptsOfShard(tables, shard)).flatMap(historyOf);
        const refused = job.votes.flatMap(({ at, index: shard, device, fence, refusal }): HistoryRow[] =>
          refusal === null ? [] : [{ at, index: shard, device, fence, event: 'vote refused', reason: refusal }],
        );
        return [...attempts, ...refused]
          .filter((row) => (index === null || row.index === index) && (!trouble || isProblem(row)))
          .sort(newestFirst)
          .slice(0, limit);
      }),
  };
}
