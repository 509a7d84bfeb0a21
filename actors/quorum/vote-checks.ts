import type { VoteMessage, VotesMessage } from '#contract/agent/agent-link.ts';
import { INLINE_LIMIT, type ObjectRef } from '#contract/primitives.ts';
import { voteBytes } from '#contract/receipts/receipt.ts';
import { signedBytes, wholeBatch } from '#contract/receipts/vote-batch.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { sha256, sha256Hex } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import type { Lease } from '#store/claims.ts';

/** A lease as the quorum knows it: who may vote under this fence, and on what. */
export type KnownLease = Omit<Lease, 'job' | 'partition'>;

/** The facts about a vote that are available before its hash and signature are checked. */
export interface VoteContext {
  readonly lease: KnownLease | undefined;
  readonly device: string;
  /** The shard accepts votes: it is neither provisional nor sealed. */
  readonly open: boolean;
  /** A vote with this fence is stored. */
  readonly replayed: boolean;
  /** The device has another counting vote on this shard. */
  readonly hasVoted: boolean;
}

const SETTLED = 'the shard is settled: it takes no more votes';

/** Why the lease does not allow this vote, or null. It is cheap, because it checks neither the hash nor the signature. */
export function refusalByLease(message: VoteMessage, context: VoteContext): string | null {
  const { lease } = context;
  // Leases of accepted shards are not kept in memory, so an unknown fence there proves nothing.
  if (lease === undefined && !context.open) return SETTLED;
  if (lease === undefined) return 'no such lease: the job never had a lease with this epoch and sequence number';
  if (lease.index !== message.shard) return 'the lease is for another shard';
  if (lease.device !== context.device) return "another device's lease";
  if (context.replayed) return 'replayed: the vote of this attempt is on record';
  if (context.hasVoted) return 'the device has already voted on this shard';
  if (!context.open) return SETTLED;
  return null;
}

/** Checks that the bytes have the hash that the vote names, before the signature. `stored` is the object as the store measured it. */
export function refusalByHash(message: Pick<VoteMessage, 'output' | 'bytes'>, stored: ObjectRef | null): string | null {
  const { bytes, output } = message;
  if (bytes !== undefined) {
    if (bytes.length > INLINE_LIMIT) return `inline output larger than ${INLINE_LIMIT} bytes`;
    if (bytes.length !== output.size || sha256Hex(bytes) !== output.sha256)
      return 'altered result: the bytes do not have the hash of the vote';
    return null;
  }
  if (stored === null) return 'the output was never uploaded';
  if (stored.size !== output.size) return 'altered result: the stored object has another size';
  return null;
}

/** Checks a signature, possibly from a cache. */
export type Verify = (signature: string, message: Uint8Array, publicKey: string) => boolean;

/** The number of cached batch signatures. An agent has few batches in flight. */
const MAX_CACHED_SIGNATURES = 1_024;

/** Caches valid signatures, so that the votes of one batch cost one check. */
export function createCachingVerifier(check: Verify = verify): Verify {
  const good = new Set<string>();
  return (signature, message, publicKey) => {
    const name = `${publicKey} ${signature} ${sha256Hex(message)}`;
    if (good.has(name)) return true;
    if (!check(signature, message, publicKey)) return false;
    good.add(name);
    evictOldest(good, MAX_CACHED_SIGNATURES);
    return true;
  };
}

/** What a vote's signature covers in addition to the vote's own fields. */
export interface SignedContext {
  readonly module: string;
  readonly inputDigest: string;
}

/** Returns the hashes of a batch's votes in order, and whether the batch's signature is valid for the key. */
export function openBatch(
  { job, signature, votes }: VotesMessage,
  publicKey: string,
  claimOf: (index: number) => SignedContext,
): { readonly proven: boolean; readonly leaves: Uint8Array } {
  const statements = votes.map(({ shard, fence, output, attachment }) =>
    voteBytes({ job, shard, fence, output, attachment, ...claimOf(shard) }),
  );
  const { bytes, leaves } = wholeBatch(statements, sha256);
  return { proven: verify(signature, bytes, publicKey), leaves };
}

/** Checks the signature over everything that the vote claims, with the key that authenticated the session. */
export function refusalBySignature(
  message: VoteMessage,
  publicKey: string,
  claim: SignedContext,
  verifyBatch: Verify = verify,
): string | null {
  const own = voteBytes({
    job: message.job,
    shard: message.shard,
    fence: message.fence,
    module: claim.module,
    inputDigest: claim.inputDigest,
    output: message.output,
    attachment: message.attachment,
  });
  const bytes = signedBytes(own, message.batch, sha256);
  if (bytes === null) return 'the position of the vote in its batch is invalid';
  // Only a batch's signature occurs more than once.
  const check = message.batch === undefined ? verify : verifyBatch;
  return check(message.signature, bytes, publicKey) ? null : 'the signature is not valid for this vote';
}

/** Why a device may not upload this output under the lease that it names, or null. */
export function refusalOfOffer(
  { index, output, device }: { readonly index: number; readonly output: ObjectRef; readonly device: string },
  lease: KnownLease | undefined,
  maxBytes: number,
): string | null {
  if (lease === undefined || lease.device !== device || lease.index !== index) return 'no such lease';
  return output.size > maxBytes ? `the output has ${output.size} bytes, the job allows ${maxBytes}` : null;
}
