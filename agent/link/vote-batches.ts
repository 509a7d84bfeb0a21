import type { FromAgent, VoteMessage } from '#contract/agent/agent-link.ts';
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

/** Asks for permission to upload the outputs of these votes. Those of one job share batches if they are small and `mayShare`. */
export function offersOf(votes: readonly VoteMessage[], mayShare: (vote: VoteMessage) => boolean): OutgoingVotes[] {
  const isBatched = (vote: VoteMessage): boolean => vote.output.size <= MAX_BATCH_BYTES && mayShare(vote);
  const offered = ({ fence, shard, output }: VoteMessage): Pick<VoteMessage, 'fence' | 'shard' | 'output'> => ({ fence, shard, output });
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
  if (batch.reduce((sum, { bytes, report }) => sum + (bytes?.length ?? 0) + recordBytes(report?.record), 0) > MAX_MESSAGE_BYTES)
    return null;
  const { job, signature } = first;
  const ordered = batch.toSorted((a, b) => (a.batch?.index ?? 0) - (b.batch?.index ?? 0));
  const votes = ordered.map(({ fence, shard, output, bytes, seconds, report }) => {
    return { fence, shard, output, seconds, ...(bytes && { bytes }), ...(report && { report }) };
  });
  return [{ message: { type: 'votes', job, signature, votes }, fences: ordered.map(({ fence }) => fence) }];
}
