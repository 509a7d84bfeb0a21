import type { VoteRow } from './rows.ts';

/** Votes of a job as they are read: shard by shard, each in the order in which they came. */
export function byShardAndTime(a: VoteRow, b: VoteRow): number {
  return a.index - b.index || byTime(a, b);
}

/** Two of one moment in the order of their leases; what counts before what was refused. */
export function byTime(a: VoteRow, b: VoteRow): number {
  return a.at - b.at || a.fence.seq - b.fence.seq || Number(a.refusal !== null) - Number(b.refusal !== null);
}
