import { expect, it } from 'vitest';

import { charge, readVitals, refund } from '#actors/placement/fleet-node.ts';
import { eligibilityBlock, roomBlock } from '#actors/placement/hard-filters.ts';
import { interruptionBar } from '#actors/placement/sharing/rights.ts';
import { limitedBy } from '#contract/agent/limited-vitals.ts';
import type { LimitSet } from '#contract/agent/machine-limits.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';

import { FINE, job, loadModel, node } from './scene.ts';

const MONDAY_NOON = new Date(2026, 5, 1, 12).getTime();

function block(sets: LimitSet[], spec: object = {}, vitals: Partial<Vitals> = {}): string | null {
  return eligibilityBlock(node('a', {}, limitedBy({ ...FINE, ...vitals }, sets, MONDAY_NOON)), job('j', spec).demand, undefined, 0);
}

it('names the limit that keeps a job from a machine, and applies the stricter of the user’s and the pool’s', () => {
  const pool = { pool: 'office', cores: 2, memoryMiB: 4096, hours: 'Mon' };
  expect(block([{ cores: 3 }, pool], { resources: { cores: 2 } })).toBeNull();
  expect(block([{ cores: 3 }, pool], { resources: { cores: 3 } })).toBe('coresLimit');
  expect(block([{ memoryMiB: 1024 }, pool], { resources: { memoryMiB: 1025 } })).toBe('memoryLimit');
  expect(block([{ diskMiB: 10 }, pool], { resources: { diskMiB: 11 } })).toBe('diskLimit');
  expect(block([{ hours: '19:00-07:00' }, pool])).toBe('hours');
  expect(block([{ hours: '19:00-07:00' }], {}, { paused: { until: null } })).toBe('paused');
});

it('places a session only where it can be entered, and never interrupts it', () => {
  const demand = { ...job('j', {}).demand, policy: policyOf({ publish: [8888] }) };
  const current = { ...node('a'), os: 'linux' };
  const forbidding = { ...current, vitals: limitedBy(FINE, [{ pool: 'office', exec: 'forbid' }], MONDAY_NOON) };
  const nodes = [current, { ...current, os: 'darwin' }, forbidding];
  expect(nodes.map((each) => eligibilityBlock(each, demand, undefined, 0))).toEqual([null, 'exec', 'exec']);
  expect(interruptionBar(current, demand)).toBe('session');
});

it('keeps a job with owner: any from a machine in use only where that is forbidden', () => {
  const any = { constraints: { owner: 'any' } };
  expect(block([], any, { owner: 'present' })).toBeNull();
  expect(block([{ ownerAny: 'forbid' }], any, { owner: 'present' })).toBe('ownerAny');
  expect(block([{ ownerAny: 'allow' }, { pool: 'office', ownerAny: 'forbid' }], any, { owner: 'unknown' })).toBe('ownerAny');
  expect(block([{ ownerAny: 'forbid' }], any, { owner: 'away' })).toBeNull();
});

it('counts shards and models against the limits, but not the user’s own programs', () => {
  const machine = node('a', {}, { limits: [{ cores: 2, memoryMiB: 2048 }] });
  const { demand } = job('j', { resources: { memoryMiB: 512 } });
  machine.freeSlots = machine.slots;
  charge(machine, demand);
  machine.ledger.main.foreignMiB = 8000;
  loadModel(machine, 1024);
  expect(roomBlock(machine, demand)).toBeNull();
  loadModel(machine, 1);
  expect(roomBlock(machine, demand)).toBe('limitReached');
  for (const claim of machine.ledger.models) refund(machine, claim);
  charge(machine, demand);
  expect(roomBlock(machine, demand)).toBe('limitReached');
  readVitals(machine, FINE);
  expect(roomBlock(machine, demand)).toBeNull();
});
