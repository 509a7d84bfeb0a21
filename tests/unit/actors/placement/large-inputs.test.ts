import { expect, it } from 'vitest';

import { commandFor, lacksChunks } from '#actors/device/agent-features.ts';
import { demandOf } from '#actors/placement/demand.ts';
import { charge, type FleetNode, refund } from '#actors/placement/fleet-node.ts';
import { eligibilityBlock, roomBlock } from '#actors/placement/hard-filters.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { CHUNKS } from '#contract/agent/peer-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { transferAllowanceMs } from '#contract/data/job-sizes.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { PROCESS_TREE } from '#contract/jobs/process-fields.ts';

import { node } from './scene.ts';

const GIB = 1024 ** 3;
const object = (gib: number) => ({ sha256: 'a'.repeat(64), size: gib * GIB });
const specOf = (fields: object): JobSpec => JobSpec.parse({ version: 1, name: 'large', run: ['true'], shards: { count: 1 }, ...fields });

const machine = (features: string[], vitals: Partial<Vitals> = {}): FleetNode => ({
  ...node('desk', { kinds: ['process'], sandbox: 'strong', features: [PROCESS_TREE, ...features] }, vitals),
  freeSlots: 4,
});

it('places a shard only where its inputs fit, and counts shared ones once', () => {
  const demand = demandOf(specOf({ bundles: [{ object: object(10) }], shards: { inputs: [object(1), object(3)] } }));
  expect(roomBlock(machine([CHUNKS], { diskRoomBytes: 12 * GIB, diskFreeBytes: 100 * GIB }), demand)).toBe('disk');
  // The bundle may be in the cache already.
  const desk = machine([CHUNKS], { diskRoomBytes: 17 * GIB, diskFreeBytes: 8 * GIB });
  const claim = charge(desk, demand);
  expect(roomBlock(desk, demand)).toBeNull();
  charge(desk, demand);
  expect(roomBlock(desk, demand)).toBe('disk');
  refund(desk, claim);
  expect(roomBlock(desk, demand)).toBeNull();
  expect([2, 4].map((gib) => roomBlock(machine([], { diskFreeBytes: gib * GIB }), demand))).toEqual(['disk', null]);
  expect(roomBlock(machine([]), demand), 'an unknown disk').toBeNull();
  expect(roomBlock(machine([CHUNKS], { diskRoomBytes: 0 }), demandOf(specOf({ stdin: object(1 / 32) }))), 'a small input').toBeNull();
});

it.each([
  [{ bundles: [{ object: object(4) }, { object: object(4) }], limits: { outputMiB: 4096 } }, null],
  [{ bundles: [{ object: object(5) }] }, 'agentVersion'],
  [{ stdin: object(5) }, 'agentVersion'],
  [{ shards: { inputs: [object(1), object(5)] } }, 'agentVersion'],
  [{ limits: { outputMiB: 4097 } }, 'agentVersion'],
])('gives a released agent no job with an object above 4 GiB: %j', (fields, reason) => {
  const demand = demandOf(specOf(fields));
  expect([[], [CHUNKS]].map((features) => eligibilityBlock(machine(features), demand, undefined, 0))).toEqual([reason, null]);
});

it('sends a released agent no chunk list, no larger output limit, and no large input of an open job', () => {
  const command = { input: [object(5)], framed: false, limits: { outputMiB: 1024 ** 2 }, chunkLists: [] } as unknown as AttemptSpec;
  expect(commandFor(command, new Set())).toEqual({ input: command.input, framed: false, limits: { outputMiB: 4096 } });
  expect(commandFor(command, new Set([CHUNKS]))).toEqual(command);
  expect([lacksChunks(command, new Set()), lacksChunks(command, new Set([CHUNKS]))]).toEqual([true, false]);
});

it('waits for the transfers of a large shard before it starts another attempt', () => {
  expect(transferAllowanceMs(specOf({ stdin: object(1 / 32), limits: { outputMiB: 4096 } }))).toBe(0);
  expect(transferAllowanceMs(specOf({ stdin: object(10), limits: { outputMiB: 10_240 } })) / 3_600_000).toBeCloseTo(6, 0);
});
