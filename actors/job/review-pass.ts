import type { KnownLeaves, QuorumRef, ReviewAnswer } from '#actors/quorum/quorum.protocol.ts';
import { mapShardCount, shardCount } from '#contract/jobs/job-spec.ts';
import { isPlainCount } from '#contract/jobs/spec/trust.ts';
import { GrowingTree } from '#contract/receipts/merkle.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import type { Decided, JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { toStoredDecision, withDecided } from './decided.ts';
import { revokedDevices } from './inheritance.ts';
import { isMergeStale, leafHashesOf, leavesOf, type Evidence, type Sealed } from './evidence/manifest.ts';
import { inheritedIndexes } from './evidence/proving-votes.ts';
import { type EvidenceSource, readEvidence } from './evidence/read-evidence.ts';

/** A review reads evidence and may reopen many shards. */
const REVIEW_TIMEOUT_MS = 600_000;

export interface ReviewScope {
  readonly store: EvidenceSource['store'] & Pick<Store, 'noteDecided'>;
  readonly objects: Pick<Objects, 'open'>;
  readonly job: JobRow;
  readonly epoch: number;
  readonly quorum: QuorumRef;
  /** A result that is still in doubt goes to a trusted device at once. */
  readonly escalatesToTrusted: boolean;
  /** Some shards have failed, so the merge shard will never run. */
  readonly isPartial?: boolean;
  /**
   * Called after each window, a range of consecutive shards that are read together, and before any later vote is committed: in a long
   * pass, a reopened shard may be accepted again.
   */
  readonly onReopened: (shards: readonly number[]) => void;
}

export type ReviewResult =
  /** All results are confirmed. `staleMerge`: a map result was corrected after the merge shard had run. */
  | { readonly type: 'stands'; readonly sealed: Sealed; readonly staleMerge: boolean }
  /** The results of these shards were withdrawn, and they need another vote. */
  | { readonly type: 'reopened'; readonly reopened: readonly number[] }
  /** A shard's result is not confirmed, and no device is left to vote on it. */
  | { readonly type: 'lost'; readonly index: number; readonly reason: string };

/**
 * Judges all accepted results again with their voters' current reputation, before a merge or a seal. While all are confirmed, the same pass
 * stores how each was decided and hashes its Merkle leaf. Leaves that were hashed while the job ran are not read again.
 */
export async function reviewPass(scope: ReviewScope): Promise<ReviewResult> {
  const result = await runPass(scope, isPlainCount(scope.job.spec));
  // 'not plain': a trusted device has decided a shard. Every leaf must then state how its shard was decided, so the pass runs again.
  return result === 'not plain' ? asResult(await runPass(scope, false)) : result;
}

function asResult(result: ReviewResult | 'not plain'): ReviewResult {
  if (result === 'not plain') throw new Error('a review pass that records how each shard was accepted cannot be rejected as a plain count');
  return result;
}

/** `plain`: assume that a fixed number of equal votes decided every shard, so that the leaves need not say how each was decided. */
async function runPass(scope: ReviewScope, plain: boolean): Promise<ReviewResult | 'not plain'> {
  const { store, objects, job, epoch, quorum, escalatesToTrusted, onReopened } = scope;
  const tree = new GrowingTree(sha256);
  const leaves = plain ? await quorum.leaves(undefined, { timeoutMs: REVIEW_TIMEOUT_MS }) : null;
  const revoked = job.spec.retryOf === undefined && job.spec.cache !== true ? null : await revokedDevices(store);
  const reopened: number[] = [];
  let staleMerge = false;
  let isFirstWindow = true;
  for (const part of partsOf(shardCount(job.spec), leaves)) {
    if (part.isKnown) {
      if (reopened.length === 0) leaves?.pushTo(tree, part.from);
      continue;
    }
    for await (const evidence of readEvidence({ store, objects }, job, part)) {
      const { shards } = evidence;
      // This job has no ballot for an inherited shard, so it cannot take the result back. A further retry does not inherit it.
      const discredited = revoked && evidence.votes.find((vote) => vote.job !== job.id && revoked.has(vote.device));
      if (discredited) {
        const reason = `its inherited result is from ${discredited.device}, which was revoked since: \`corpgrid retry ${job.id} --failed\` runs it again`;
        return { type: 'lost', index: discredited.index, reason };
      }
      // `again` makes the QuorumActor reuse the reputation that it read for the first window.
      const answer = await quorum.review(
        { ...ownResults(evidence), lastWord: escalatesToTrusted, again: !isFirstWindow },
        { timeoutMs: REVIEW_TIMEOUT_MS },
      );
      isFirstWindow = false;
      onReopened(answer.reopened);
      const [lost] = answer.lost;
      if (lost !== undefined) return { type: 'lost', ...lost };
      reopened.push(...answer.reopened);
      if (reopened.length > 0 || (scope.isPartial !== true && hasPendingMerge(evidence))) continue;
      const decided = decidedOf(evidence, answer, plain);
      if (decided === 'not plain') return decided;
      await storeDecisions(store, { job, epoch }, evidence, decided);
      const judged = shards.map((row) => withDecided(row, decided.get(row.index) ?? null));
      const found = leavesOf({ ...evidence, shards: judged });
      staleMerge ||= found.some((leaf) => isMergeStale(job, leaf));
      for (const hash of leafHashesOf(shards, found)) tree.push(hash);
    }
  }
  if (reopened.length > 0) return { type: 'reopened', reopened };
  return { type: 'stands', sealed: { root: tree.root(), plain }, staleMerge };
}

interface Part {
  readonly from: number;
  readonly to: number;
  /** The part's leaves were hashed while the job ran. */
  readonly isKnown: boolean;
}

/** Divides the job's shards, in order, into single windows with known leaves and maximal ranges without. */
function partsOf(shards: number, leaves: KnownLeaves | null): readonly Part[] {
  if (leaves === null) return [{ from: 0, to: shards, isKnown: false }];
  const parts: Part[] = [];
  for (let from = 0; from < shards; from += leaves.window) {
    const part = { from, to: Math.min(from + leaves.window, shards), isKnown: leaves.has(from, shards) };
    const before = parts.at(-1);
    if (before === undefined || before.isKnown || part.isKnown) parts.push(part);
    else parts.splice(-1, 1, { ...before, to: part.to });
  }
  return parts;
}

/** Whether this is the window of a merge shard that has not run, so that the job cannot be sealed yet. */
function hasPendingMerge({ job, shards }: Evidence): boolean {
  return job.spec.merge !== undefined && shards.at(-1)?.index === mapShardCount(job.spec) && shards.at(-1)?.output === null;
}

/** Inherited results were reviewed in the job that computed them, and failed shards have none. */
function ownResults({ job, shards, votes }: Evidence): Pick<Evidence, 'shards' | 'votes'> {
  const others = new Set([...inheritedIndexes(job, votes), ...shards.flatMap(({ index, state }) => (state === 'failed' ? index : []))]);
  if (others.size === 0) return { shards, votes };
  return { shards: shards.filter(({ index }) => !others.has(index)), votes: votes.filter(({ index }) => !others.has(index)) };
}

const DECIDED_BY_QUORUM: Decided = { by: 'quorum', belief: null };

function decidedOf(
  { job, shards, votes }: Evidence,
  { confirmations }: ReviewAnswer,
  plain: boolean,
): ReadonlyMap<number, Decided | null> | 'not plain' {
  const inherited = inheritedIndexes(job, votes);
  const decided = new Map<number, Decided | null>();
  for (const { index, output, decided: before = DECIDED_BY_QUORUM } of shards) {
    if (output === null) continue;
    const how = inherited.has(index) ? before : confirmations.get(index);
    if (plain && how !== undefined && how.by !== 'quorum') return 'not plain';
    decided.set(index, plain || how === undefined ? null : toStoredDecision(how));
  }
  return decided;
}

async function storeDecisions(
  store: ReviewScope['store'],
  { job, epoch }: Pick<ReviewScope, 'job' | 'epoch'>,
  { shards }: Evidence,
  decided: ReadonlyMap<number, Decided | null>,
): Promise<void> {
  const changed = shards.flatMap(({ index, decided: before }): [number, Decided | null][] => {
    const how = decided.get(index) ?? null;
    return before?.by === how?.by && before?.belief === how?.belief ? [] : [[index, how]];
  });
  if (changed.length > 0) await store.noteDecided(job.id, epoch, new Map(changed));
}
