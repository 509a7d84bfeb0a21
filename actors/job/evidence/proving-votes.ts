import type { ReceiptLeaf } from '#contract/receipts/receipt.ts';
import type { JobRow, ShardRange, VoteRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

export type VoteSource = Pick<Store, 'votesOf' | 'reusedVotes' | 'shardsOf' | 'findJob'>;

/** The votes on these shards. For an inherited or reused shard they are the counted votes of the job that computed it. */
export async function provingVotes(store: VoteSource, job: Pick<JobRow, 'id' | 'spec'>, range: ShardRange): Promise<readonly VoteRow[]> {
  const { retryOf } = job.spec;
  if (retryOf === undefined) return storedVotes(store, job, range);
  // The shards are read before the votes: a shard that this job accepts between the two reads must not look inherited.
  const shards = await store.shardsOf(job.id, range);
  const own = await storedVotes(store, job, range);
  const inherited = new Set(shards.flatMap(({ index, output }) => (output === null ? [] : index)));
  for (const { index, refusal } of own) if (refusal === null) inherited.delete(index);
  if (inherited.size === 0) return own;
  const predecessor = await store.findJob(retryOf);
  if (predecessor === null) throw new Error(`job ${retryOf}, from which job ${job.id} inherited shards, is gone`);
  const earlier = await provingVotes(store, predecessor, range);
  return [...own, ...earlier.filter(({ index, refusal }) => refusal === null && inherited.has(index))];
}

async function storedVotes(store: VoteSource, { id, spec }: Pick<JobRow, 'id' | 'spec'>, range: ShardRange): Promise<readonly VoteRow[]> {
  const own = await store.votesOf(id, range);
  return spec.cache === true ? [...own, ...(await store.reusedVotes(id, range))] : own;
}

/** Says where a vote of another job was cast, as receipts and shard reports do. */
export function originOf(job: string, vote: VoteRow): Pick<ReceiptLeaf, 'inheritedFrom' | 'reusedFrom'> {
  if (vote.signed !== undefined) return { reusedFrom: { job: vote.job, shard: vote.signed.shard } };
  return vote.job === job ? {} : { inheritedFrom: vote.job };
}

/** The shards whose proving votes were cast in an earlier job. */
export function inheritedIndexes(job: Pick<JobRow, 'id'>, votes: readonly VoteRow[]): ReadonlySet<number> {
  return new Set(votes.flatMap((vote) => (vote.job === job.id ? [] : vote.index)));
}
