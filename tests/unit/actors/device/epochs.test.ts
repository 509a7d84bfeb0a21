import { describe, expect, it } from 'vitest';

import { withSystem } from '#tests/support/actors.ts';

import { anybody, session } from './scene.ts';

const attempt = { fence: { epoch: 5, seq: 1 }, job: 'job', index: 3 };
const stop = { partition: 3, fence: attempt.fence, reason: 'cancelled' } as const;

describe('the stop of an attempt that was leased at epoch 5', () => {
  it.each([
    {
      name: 'is sent with the epoch of its sender, and frees the slot',
      seen: 6,
      epoch: 6,
      output: [{ epoch: 6 }],
    },
    { name: 'frees no slot when its sender has lost the partition', seen: 6, epoch: 5, output: [] },
  ])('$name', async ({ seen, epoch, output }) => {
    await withSystem(async (stage) => {
      const { device, sent } = session(stage, { held: [attempt], epochs: { 3: seen }, has: { kinds: ['wasm'], slots: 1 } });
      device.stopAttempt({ ...stop, epoch });
      await stage.host.settle();
      expect(sent.filter(({ type }) => type === 'stop')).toEqual(output.map((more) => ({ type: 'stop', ...stop, ...more })));
      expect(await device.summary(undefined, { timeoutMs: 1_000 })).toMatchObject({ running: 1 - output.length });
    });
  });
});

it('a command that the agent refused for its epoch frees its slot, and is no failure of its shard', async () => {
  await withSystem(async (stage) => {
    const freed: unknown[] = [];
    const { device, ended } = session(stage, { held: [attempt], placement: anybody({ freed: (one: unknown) => void freed.push(one) }) });
    const { fence, job, index: shard } = attempt;
    device.fromAgent({
      message: { type: 'attemptFailed', fence, job, shard, reason: 'stale', cause: { code: 'stale-epoch' } },
      consumed() {},
    });
    await stage.host.settle();
    expect(ended).toEqual([{ ...attempt, device: 'dev-one', event: 'released', reason: 'stale' }]);
    expect(freed).toMatchObject([{ fences: [fence], outcome: 'unserved' }]);
  });
});
