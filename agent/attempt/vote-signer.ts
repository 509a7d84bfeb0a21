import { batchVotes, type VoteBatch } from '#contract/receipts/vote-batch.ts';
import type { Timer } from '#runtime/actor/actor.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';

/** Votes that finish this close to each other share a signature. */
const GATHER_MS = 5;
/** While more attempts of the job are queued, no slot waits for the votes, so they can form a larger batch. */
const QUEUED_GATHER_MS = 200;
/** A batch saves an upload several requests and statements, so its vote may wait this share of its run time, up to the time above. */
const UPLOAD_GATHER_SHARE = 0.03;
/** A batch of this many votes is signed at once. */
const MAX_VOTES = 256;

export interface SignedVote {
  readonly signature: string;
  readonly batch?: VoteBatch;
}

/** Signs this machine's votes. Votes on one job that finish together share one signature. */
export interface VoteSigner {
  /** @param secondsBeforeUpload the attempt's run time, if its output has to be uploaded */
  sign(job: string, vote: Uint8Array, secondsBeforeUpload?: number): Promise<SignedVote>;
}

export interface VoteSignerOptions {
  readonly key: Pick<KeyPair, 'sign'>;
  /** The number of concurrent attempts. With one, there are no other votes to wait for. */
  readonly slots: number;
  readonly hasQueue: (job: string) => boolean;
  /** The job's attempts on this machine whose votes are not in the journal yet. */
  readonly attemptsOf: (job: string) => number;
  readonly after: (ms: number, run: () => void) => Timer;
}

interface Batch {
  readonly votes: { readonly vote: Uint8Array; readonly signed: PromiseWithResolvers<SignedVote> }[];
  waitMs: number;
  timer?: Timer;
}

export function createVoteSigner({ key, slots, hasQueue, attemptsOf, after }: VoteSignerOptions): VoteSigner {
  const batches = new Map<string, Batch>();
  const signatureOf = (bytes: Uint8Array): string => Buffer.from(key.sign(bytes)).toString('hex');

  function signAll(job: string, { votes }: Batch): void {
    batches.delete(job);
    const [first, second] = votes;
    // A single vote is signed directly, without a batch.
    if (first !== undefined && second === undefined) return first.signed.resolve({ signature: signatureOf(first.vote) });
    // `bytes` stands for the whole batch, and each of `places` proves that one vote belongs to it.
    const { bytes, places } = batchVotes(
      votes.map(({ vote }) => vote),
      sha256,
    );
    const signature = signatureOf(bytes);
    for (const [n, { signed }] of votes.entries()) {
      const place = places[n];
      signed.resolve(place === undefined ? { signature } : { signature, batch: place });
    }
  }

  return {
    sign(job, vote, secondsBeforeUpload = 0) {
      const signed = Promise.withResolvers<SignedVote>();
      const batch = batches.get(job) ?? { votes: [], waitMs: Number.POSITIVE_INFINITY };
      batches.set(job, batch);
      const isFull = batch.votes.push({ vote, signed }) >= MAX_VOTES;
      const mayGrow = (): boolean => slots > 1 && attemptsOf(job) > batch.votes.length;
      const gatherMs = Math.min(QUEUED_GATHER_MS, Math.max(GATHER_MS, UPLOAD_GATHER_SHARE * 1_000 * secondsBeforeUpload));
      const waitMs = isFull ? 0 : hasQueue(job) ? QUEUED_GATHER_MS : mayGrow() ? gatherMs : 0;
      // A slightly shorter wait that starts now could end later than the current one.
      if (waitMs < batch.waitMs / 2) {
        batch.waitMs = waitMs;
        batch.timer?.cancel();
        if (waitMs === 0) signAll(job, batch);
        else batch.timer = after(waitMs, () => signAll(job, batch));
      }
      return signed.promise;
    },
  };
}
