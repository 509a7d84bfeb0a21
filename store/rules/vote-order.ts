import type { VoteRow } from '../rows.ts';

/** The order in which a job's votes are returned: by shard, then by arrival. */
export function byShardAndTime(a: VoteRow, b: VoteRow): number {
  return a.index - b.index || byTime(a, b);
}

/** Ties are broken by lease order, and then counted votes come before refused ones. */
export function byTime(a: VoteRow, b: VoteRow): number {
  return a.at - b.at || a.fence.seq - b.fence.seq || Number(a.refusal !== null) - Number(b.refusal !== null);
}
