import type { FromAgent, VoteMessage } from '#contract/agent/agent-link.ts';
import { inlineBytes } from '#contract/agent/vote-objects.ts';
import { recordBytes } from '#contract/agent/watch-record.ts';
import type { Fence } from '#contract/primitives.ts';
import { cutIntoBatches, MAX_BATCH_BYTES } from '#runtime/chunks/object-batch.ts';

/** A message, and the fences of the votes in it. */
export interface OutgoingVotes {
  readonly message: FromAgent;
  readonly fences: readonly Fence[];
}

/** The most bytes of outputs, and of the records of what programs did, in one message. */
const MAX_MESSAGE_BYTES = 1_048_576;

/** Packs votes into messages. A complete batch for one job with small outputs becomes one message; other votes are sent singly. */
export function inBatches(votes: readonly VoteMessage[]): OutgoingVotes[] {
  const bySignature = Map.groupBy(votes, ({ signature }) => signature);
  return [...bySignature.values()].flatMap(
    (batch) => asOneMessage(batch) ?? batch.map((vote) => ({ message: vote, fences: [vote.fence] })),
  );
}

/** The object of a vote that is to be uploaded next. */
type Offered = Pick<VoteMessage, 'job' | 'fence' | 'shard' | 'output'>;

/** Asks for permission to upload these objects. Those of one job share batches if they are small and `mayShare`. */
export function offersOf(votes: readonly Offered[], mayShare: (vote: Offered) => boolean): OutgoingVotes[] {
  const isBatched = (vote: Offered): boolean => vote.output.size <= MAX_BATCH_BYTES && mayShare(vote);
  const offered = ({ fence, shard, output }: Offered): Omit<Offered, 'job'> => ({ fence, shard, output });
  const groups = Map.groupBy(votes, (vote) => (isBatched(vote) ? vote.job : vote));
  const batches = [...groups.values()].flatMap((group) => cutIntoBatches(group, ({ output }) => output.size));
  return batches.flatMap((batch) => {
    const [first, ...others] = batch;
    if (first === undefined) return [];
    const message = { type: 'offer' as const, job: first.job, ...offered(first), ...(isBatched(first) && { others: others.map(offered) }) };
    return { message, fences: batch.map(({ fence }) => fence) };
  });
}

function asOneMessage(batch: readonly VoteMessage[]): OutgoingVotes[] | null {
  const [first] = batch;
  if (first?.batch === undefined || first.batch.size !== batch.length || batch.some(({ job }) => job !== first.job)) return null;
  if (batch.reduce((sum, vote) => sum + inlineBytes(vote) + recordBytes(vote.report?.record), 0) > MAX_MESSAGE_BYTES) return null;
  const { job, signature } = first;
  const ordered = batch.toSorted((a, b) => (a.batch?.index ?? 0) - (b.batch?.index ?? 0));
  const votes = ordered.map(({ type: _type, job: _job, signature: _signature, batch: _batch, ...vote }) => vote);
  return [{ message: { type: 'votes', job, signature, votes }, fences: ordered.map(({ fence }) => fence) }];
}
