import { expect, it } from 'vitest';

import { demandOf } from '#actors/placement/demand.ts';
import { charge, type FleetNode, refund } from '#actors/placement/fleet-node.ts';
import { roomBlock } from '#actors/placement/hard-filters.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { transferAllowanceMs } from '#contract/data/job-sizes.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';

import { node } from './scene.ts';

const GIB = 1024 ** 3;
const object = (gib: number) => ({ sha256: 'a'.repeat(64), size: gib * GIB });
const specOf = (fields: object): JobSpec => JobSpec.parse({ version: 1, name: 'large', run: ['true'], shards: { count: 1 }, ...fields });

const machine = (vitals: Partial<Vitals> = {}): FleetNode => ({
  ...node('desk', { kinds: ['process'], sandbox: 'strong' }, vitals),
  freeSlots: 4,
});

it('places a shard only where its inputs fit, and counts shared ones once', () => {
  const demand = demandOf(specOf({ bundles: [{ object: object(10) }], shards: { inputs: [object(1), object(3)] } }));
  expect(roomBlock(machine({ diskRoomBytes: 12 * GIB, diskFreeBytes: 100 * GIB }), demand)).toBe('disk');
  // The bundle may be in the cache already.
  const desk = machine({ diskRoomBytes: 17 * GIB, diskFreeBytes: 8 * GIB });
  const claim = charge(desk, demand);
  expect(roomBlock(desk, demand)).toBeNull();
  charge(desk, demand);
  expect(roomBlock(desk, demand)).toBe('disk');
  refund(desk, claim);
  expect(roomBlock(desk, demand)).toBeNull();
  expect([2, 4].map((gib) => roomBlock(machine({ diskFreeBytes: gib * GIB }), demand))).toEqual(['disk', null]);
  expect(roomBlock(machine(), demand), 'an unknown disk').toBeNull();
  expect(roomBlock(machine({ diskRoomBytes: 0 }), demandOf(specOf({ stdin: object(1 / 32) }))), 'a small input').toBeNull();
});

it('waits for the transfers of a large shard before it starts another attempt', () => {
  expect(transferAllowanceMs(specOf({ stdin: object(1 / 32), limits: { outputMiB: 4096 } }))).toBe(0);
  expect(transferAllowanceMs(specOf({ stdin: object(10), limits: { outputMiB: 10_240 } })) / 3_600_000).toBeCloseTo(6, 0);
});
