import { describe, expect, it } from 'vitest';

import { MergeInput } from '#actors/job/attempts/merge-input.ts';
import { inputDigest } from '#actors/job/attempts/attempt-spec.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

const SHARDS = 50;
const module = { sha256: '0'.repeat(64), size: 1 };
const spec = JobSpec.parse({ version: 1, name: 'sums', kind: 'wasm', module, shards: { count: SHARDS }, merge: { module } });
const resultOf = (index: number, text = 'result'): ObjectRef => ({ sha256: sha256Hex(Buffer.from(`${text} ${index}`)), size: 1 });

function complete(): MergeInput {
  const input = new MergeInput(spec);
  for (let index = SHARDS - 1; index >= 0; index--) input.accepted(index, resultOf(index));
  return input;
}

describe('what a merge shard reads', () => {
  it('is all results in the order of their shards', () => {
    const input = complete();
    // The merge shard's own result is none of them.
    input.accepted(SHARDS, resultOf(SHARDS));
    expect(input.outputs).toEqual(Array.from({ length: SHARDS }, (_, index) => resultOf(index)));
    expect(input.digest).toBe(inputDigest(spec, SHARDS, input.outputs));
  });

  it('is nothing while any result is missing', () => {
    const input = complete();
    const before = input.digest;
    input.takenBack(7);
    input.takenBack(7);
    expect(() => input.outputs).toThrow(`${SHARDS - 1} of the ${SHARDS} results`);
    expect(input.digest).toBeUndefined();
    input.accepted(7, resultOf(7, 'corrected'));
    expect(input.outputs[7]).toEqual(resultOf(7, 'corrected'));
    expect(input.digest).not.toBe(before);
  });

  it('is hashed once, however many votes name the merge shard', () => {
    const input = new MergeInput(spec);
    let reads = 0;
    const watched = (index: number): ObjectRef => ({
      size: 1,
      get sha256() {
        reads += 1;
        return resultOf(index).sha256;
      },
    });
    for (let index = 0; index < SHARDS; index++) input.accepted(index, watched(index));
    reads = 0;
    for (let vote = 0; vote < 4_096; vote++) expect(input.digest).toBeDefined();
    expect(reads).toBe(SHARDS);
  });
});
