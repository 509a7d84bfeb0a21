import { expect, it } from 'vitest';

import type { Vitals } from '#contract/agent/vitals.ts';
import { withSystem } from '#tests/support/actors.ts';

import { session, VITALS } from './scene.ts';

it.each([
  { celsius: 87, event: 'released' },
  { celsius: 84, event: 'failed' },
])('work that a machine at $celsius °C releases in a new session counts as $event', async ({ celsius, event }) => {
  await withSystem(async (stage) => {
    const attempt = { fence: { epoch: 1, seq: 1 }, job: 'job', index: 3 };
    const { device, ended } = session(stage, { vitals: { ...VITALS, celsius }, held: [attempt] });
    const { fence, job, index: shard } = attempt;
    device.fromAgent({ message: { type: 'attemptReleased', fence, job, shard, reason: 'too hot' }, consumed() {} });
    await stage.host.settle();
    expect(ended).toEqual([{ ...attempt, device: 'dev-one', event, reason: 'too hot' }]);
  });
});

it.each<{ name: string; vitals?: Vitals }>([
  { name: 'whose owner has left since', vitals: { ...VITALS, owner: 'present' } },
  { name: 'that has cooled down since', vitals: { ...VITALS, celsius: 96 } },
  { name: 'that is no longer drained' },
])('work that a machine released $name does not count as its failure', async ({ vitals }) => {
  await withSystem(async (stage) => {
    const held = [1, 2].map((seq) => ({ fence: { epoch: 1, seq }, job: 'job', index: seq }));
    const { device, ended } = session(stage, { state: vitals === undefined ? 'draining' : 'present', vitals: vitals ?? VITALS, held });
    const release = (seq: number): void => {
      const message = { type: 'attemptReleased', fence: { epoch: 1, seq }, job: 'job', shard: seq, reason: 'wanted back' } as const;
      device.fromAgent({ message, consumed() {} });
    };
    if (vitals === undefined) device.drain({});
    else device.fromAgent({ message: { type: 'beat', load: 0, memoryFreeBytes: 0, running: 0, vitals: VITALS }, consumed() {} });
    await stage.host.advance(5_000);
    release(1);
    await stage.host.advance(60_000);
    release(2);
    await stage.host.settle();
    expect(ended.map(({ event }) => event)).toEqual(['released', 'failed']);
  });
});
