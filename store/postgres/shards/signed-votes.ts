import { sql } from 'kysely';

import type { BatchPlace } from '#contract/receipts/vote-batch.ts';

import type { VoteRow } from '../../rows.ts';
import { byteas, numbers, strings } from '../arrays.ts';

/** A counted vote and the row of its signature. */
export interface SignedVote {
  readonly vote: VoteRow;
  /** The key of the signature's row: the sequence number of its first vote. */
  readonly seq: number;
  /** The vote's position in its batch; undefined if it arrived alone and has its own row with a Merkle path. */
  readonly place: BatchPlace | undefined;
}

/** Assigns each vote its signature row, keyed by `fence.seq`. The votes of a batch share a signature row if they are written together. */
export function signedVotes(votes: readonly VoteRow[]): ReadonlyMap<number, SignedVote> {
  const seqs = new Map<string, number>();
  const signed = new Map<number, SignedVote>();
  for (const vote of votes) {
    const { batch, signature, fence } = vote;
    const place = batch !== undefined && 'leaves' in batch ? batch : undefined;
    const seq = (place && seqs.get(signature)) ?? fence.seq;
    if (place !== undefined) seqs.set(signature, seq);
    signed.set(fence.seq, { vote, seq, place });
  }
  return signed;
}

/** The insert of these votes' signatures. Requires at least one vote. */
export function insertSignatures(votes: Iterable<SignedVote>) {
  const firsts = Array.from(votes).filter(({ vote, seq }) => vote.fence.seq === seq);
  return sql`
    insert into vote_signatures (seq, signature, leaves, path) select * from unnest(
      ${numbers(firsts.map(({ seq }) => seq))}::bigint[],
      ${strings(firsts.map(({ vote }) => vote.signature))}::text[],
      ${byteas(firsts.map(({ place }) => place?.leaves ?? null))}::bytea[],
      ${firsts.map(({ vote: { batch } }) => (batch === undefined || 'leaves' in batch ? null : JSON.stringify(batch)))}::json[]
    )
  `;
}
