import { expect, it } from 'vitest';

import { ShardClaims } from '#actors/quorum/shard-claims.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';

const spec = { name: 'first', shards: { count: 2 }, merge: {} } as unknown as JobSpec;
const rules = { moduleOf: () => 'module', mapInputDigest: ({ name }: JobSpec, index: number) => `${name} ${index}` };

it('computes the digest of a map shard from the latest spec', () => {
  const claims = new ShardClaims(rules, { spec, mergeDigest: undefined });
  claims.inputs = { spec: { ...spec, name: 'resolved' }, mergeDigest: undefined };
  expect([0, 1].map((index) => claims.of(index).inputDigest)).toEqual(['resolved 0', 'resolved 1']);
});

it('follows the digest of a merge shard, whose inputs may be corrected', () => {
  const claims = new ShardClaims(rules, { spec, mergeDigest: 'before' });
  claims.inputs = { spec, mergeDigest: undefined };
  expect(claims.of(2).inputDigest).toBe('');
  claims.inputs = { spec, mergeDigest: 'after' };
  expect(claims.of(2).inputDigest).toBe('after');
});
