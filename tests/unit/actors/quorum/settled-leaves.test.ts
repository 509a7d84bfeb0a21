import { describe, expect, it } from 'vitest';

import { leavesOf } from '#actors/job/evidence/manifest.ts';
import { inputDigest } from '#actors/job/attempts/attempt-spec.ts';
import type { BallotVerdict } from '#actors/quorum/quorum.state.ts';
import { LEAF_WINDOW, SettledLeaves } from '#actors/quorum/settled-leaves.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { GrowingTree } from '#contract/receipts/merkle.ts';
import { leafHashOf } from '#contract/receipts/receipt.ts';
import { sha256, sha256Hex } from '#runtime/identity/digest.ts';
import type { JobRow, ShardRow, VoteRow } from '#store/rows.ts';

const object = (text: string) => ({ sha256: sha256Hex(new TextEncoder().encode(text)), size: text.length });
const SHARDS = LEAF_WINDOW + 3;
const DEVICES = ['dev-0000000001', 'dev-0000000002'];
const KEYS = new Map(DEVICES.map((device) => [device, sha256Hex(new TextEncoder().encode(device))]));
const BATCH = sha256(new Uint8Array(1));

function specOf(changes: object = {}): JobSpec {
  const common = { version: 1, name: 'counted', kind: 'wasm', module: object('module'), args: ['{shard}'] };
  return JobSpec.parse({ ...common, shards: { count: SHARDS }, quorum: 2, ...changes });
}

const voteOf = (index: number, n: number): VoteRow => ({
  fence: { epoch: 1, seq: 2 * index + n },
  job: 'job',
  shardId: index,
  index,
  device: DEVICES[n] ?? '',
  output: object(`output ${index}`),
  bytes: null,
  signature: `${n}`.repeat(128),
  // One of them came in a batch of two.
  ...(n === 0 ? {} : { batch: { leaves: new Uint8Array([...BATCH, ...BATCH]), index: 1 } }),
  refusal: null,
  at: 1,
});

const verdictOf = (index: number, by: BallotVerdict['by'] = 'quorum'): BallotVerdict => {
  const output = object(`output ${index}`);
  return { decision: 'accept', leading: { group: output.sha256, output, belief: null, votes: 2 }, by };
};

/** All shards accepted with two votes each, in reverse order. */
function settled(spec = specOf(), skip: readonly number[] = []): SettledLeaves {
  const leaves = new SettledLeaves(spec, (index) => inputDigest(spec, index, []));
  for (let index = SHARDS - 1; index >= 0; index--) {
    for (const n of skip.includes(index) ? [1] : [1, 0]) leaves.voted(voteOf(index, n), KEYS.get(DEVICES[n] ?? '') ?? '');
    leaves.settled(index, verdictOf(index), 2);
  }
  return leaves;
}

const known = (leaves: SettledLeaves): boolean[] => [leaves.has(0, SHARDS), leaves.has(LEAF_WINDOW, SHARDS)];

describe('leaves that are hashed while a job runs', () => {
  it('give the same tree as the job’s evidence', () => {
    const spec = specOf();
    const job = { id: 'job', spec } as JobRow;
    const indexes = Array.from({ length: SHARDS }, (_, index) => index);
    const shards = indexes.map((index): ShardRow => {
      return { id: index, index, state: 'provisional', wanted: 0, failures: 0, output: object(`output ${index}`), coreOnly: false };
    });
    const votes = indexes.flatMap((index) => [voteOf(index, 0), voteOf(index, 1)]);
    const expected = new GrowingTree(sha256);
    for (const leaf of leavesOf({ job, mapOutputs: [], shards, votes, publicKeys: KEYS })) expected.push(leafHashOf(leaf, sha256));

    const leaves = settled(spec);
    expect(known(leaves)).toEqual([true, true]);
    const tree = new GrowingTree(sha256);
    for (const from of [0, LEAF_WINDOW]) leaves.pushTo(tree, from);
    expect([tree.size, tree.root()]).toEqual([SHARDS, expected.root()]);
    expect([...leaves.voters].toSorted()).toEqual(DEVICES);
  });

  it('are unknown if a vote predates the actor or a result was withdrawn', () => {
    expect(known(settled(specOf(), [5]))).toEqual([false, true]);
    const leaves = settled();
    leaves.takenBack(LEAF_WINDOW);
    expect(known(leaves)).toEqual([true, false]);
    for (const n of [0, 1]) leaves.voted(voteOf(LEAF_WINDOW, n), 'key');
    leaves.settled(LEAF_WINDOW, verdictOf(LEAF_WINDOW), 2);
    expect(known(leaves)).toEqual([true, false]);
  });

  it('are kept only for a fixed quorum without a merge', () => {
    for (const changes of [
      { trust: { maxError: 0.01 } },
      { trust: { quorum: 2, homogeneous: 'cpu' } },
      { merge: { module: object('merge') } },
    ])
      expect(known(settled(specOf(changes)))).toEqual([false, false]);
    const leaves = settled();
    leaves.settled(1, verdictOf(1, 'core'), 0);
    expect(known(leaves)).toEqual([false, false]);
  });
});
