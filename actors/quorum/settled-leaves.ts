import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { isPlainCount } from '#contract/jobs/spec/trust.ts';
import { type GrowingTree, merkleRoot } from '#contract/receipts/merkle.ts';
import { leafHashOf, leafOf } from '#contract/receipts/receipt.ts';
import { pathOf } from '#contract/receipts/vote-batch.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import type { VoteRow } from '#store/rows.ts';

import type { KnownLeaves } from './quorum.protocol.ts';
import type { BallotVerdict } from './quorum.state.ts';

/** The number of shards whose leaves form one subtree: a power of two. */
export const LEAF_WINDOW = 2_048;

/** The fields of a vote that a leaf needs. The output is left out, because a shard may wait long for its other votes. */
type LeafVote = Pick<VoteRow, 'device' | 'fence' | 'signature' | 'output' | 'attachment' | 'batch'> & { readonly publicKey: string };

/**
 * Hashes a job's Merkle tree while the job runs, so that the seal need not read those shards again. One hash is kept per complete window.
 *
 * The seal reads the evidence of all other windows: those with a vote from an earlier incarnation, or with a withdrawn result. Only results
 * of a fixed quorum are covered, because the review judges those of reputation, a comparator or a trusted device again. Jobs with a merge
 * step are not covered either.
 */
export class SettledLeaves implements KnownLeaves {
  readonly window = LEAF_WINDOW;
  readonly #inputDigest: (index: number) => string;
  /** Votes on shards that are open. */
  readonly #pendingVotes = new Map<number, LeafVote[]>();
  /** Leaf hashes by window and shard. */
  readonly #incomplete = new Map<number, Map<number, Uint8Array>>();
  readonly #complete = new Map<number, Uint8Array>();
  readonly #stale = new Set<number>();
  readonly #voters = new Set<string>();
  #isEnabled: boolean;

  constructor(spec: JobSpec, inputDigest: (index: number) => string) {
    this.#isEnabled = isPlainCount(spec) && spec.merge === undefined;
    this.#inputDigest = inputDigest;
  }

  /** Devices whose votes are in the leaves. */
  get voters(): ReadonlySet<string> {
    return this.#voters;
  }

  /** Records a committed vote that counts. */
  voted({ index, device, fence, signature, output, attachment, batch }: VoteRow, publicKey: string): void {
    if (!this.#isEnabled) return;
    const vote = { device, fence, signature, output, publicKey, ...(attachment && { attachment }), ...(batch && { batch }) };
    const cast = this.#pendingVotes.get(index);
    if (cast === undefined) this.#pendingVotes.set(index, [vote]);
    else cast.push(vote);
  }

  /** Records a shard's decision, which rests on `votes` votes. */
  settled(index: number, { leading, by }: BallotVerdict, votes: number): void {
    const cast = this.#pendingVotes.get(index) ?? [];
    this.#pendingVotes.delete(index);
    if (!this.#isEnabled || leading === null) return;
    if (by !== 'quorum') return this.#discardAll();
    const window = Math.floor(index / LEAF_WINDOW);
    if (cast.length !== votes) this.#invalidate(window);
    if (!this.#stale.has(window)) this.#keep(window, index, this.#hashOf(index, leading.output, cast));
  }

  takenBack(index: number): void {
    this.#invalidate(Math.floor(index / LEAF_WINDOW));
  }

  has(from: number, shards: number): boolean {
    const window = from / LEAF_WINDOW;
    // Only the last window is smaller than the others.
    return this.#complete.has(window) || this.#incomplete.get(window)?.size === shards - from;
  }

  pushTo(tree: GrowingTree, from: number): void {
    const window = from / LEAF_WINDOW;
    const root = this.#complete.get(window);
    if (root !== undefined) tree.pushComplete(root, LEAF_WINDOW);
    else for (const hash of inOrder(this.#incomplete.get(window) ?? new Map())) tree.push(hash);
  }

  #hashOf(index: number, output: VoteRow['output'], cast: readonly LeafVote[]): Uint8Array {
    const inputDigest = this.#inputDigest(index);
    const agreeing = cast.filter((vote) => vote.output.sha256 === output.sha256);
    const sealed = agreeing.map(({ device, publicKey, fence, signature, attachment, batch }) => {
      this.#voters.add(device);
      return {
        device,
        publicKey,
        fence,
        inputDigest,
        signature,
        attachment,
        ...(batch === undefined ? {} : { batch: pathOf(batch, sha256) }),
      };
    });
    return leafHashOf(leafOf(index, output, sealed), sha256);
  }

  #keep(window: number, index: number, hash: Uint8Array): void {
    let hashes = this.#incomplete.get(window);
    if (hashes === undefined) this.#incomplete.set(window, (hashes = new Map()));
    hashes.set(index, hash);
    if (hashes.size < LEAF_WINDOW) return;
    this.#complete.set(window, merkleRoot(inOrder(hashes), sha256));
    this.#incomplete.delete(window);
  }

  #invalidate(window: number): void {
    this.#stale.add(window);
    this.#incomplete.delete(window);
    this.#complete.delete(window);
  }

  /**
   * Stops computing leaves in advance. A trusted device has decided a shard, so every leaf must state how it was decided, and the hashes so
   * far are useless.
   */
  #discardAll(): void {
    this.#isEnabled = false;
    this.#pendingVotes.clear();
    this.#incomplete.clear();
    this.#complete.clear();
  }
}

function inOrder(hashes: ReadonlyMap<number, Uint8Array>): Uint8Array[] {
  return [...hashes].sort(([a], [b]) => a - b).map(([, hash]) => hash);
}
