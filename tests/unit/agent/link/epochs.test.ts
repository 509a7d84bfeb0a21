import { describe, expect, it } from 'vitest';

import type { AttemptSpec, ToAgent } from '#contract/agent/agent-link.ts';

import { fence, openScene, run, type Scene } from './scene.ts';

const runAt = (epoch: number, seq: number): AttemptSpec => ({ ...run(seq), fence: { epoch, seq } });
const stopFrom = (epoch: number, seq: number): ToAgent => ({ type: 'stop', partition: 3, fence: fence(seq), epoch, reason: 'cancelled' });
const running = async ({ session }: Scene): Promise<number> => (await session.report(undefined, { timeoutMs: 5_000 })).running;

describe('after a partition has changed its owner', () => {
  it('the new owner can stop what the old one leased', async () => {
    const scene = await openScene();
    await scene.events.onMessage(runAt(1, 1));
    await scene.events.onMessage(runAt(2, 2));
    await scene.events.onMessage(stopFrom(2, 1));
    expect(await running(scene)).toBe(1);
  });

  it('the old owner stops nothing, and starts nothing once the new one has sent a stop', async () => {
    const scene = await openScene();
    for (const seq of [1, 2]) await scene.events.onMessage(runAt(1, seq));
    await scene.events.onMessage(stopFrom(2, 1));
    await scene.events.onMessage(stopFrom(1, 2));
    await scene.events.onMessage(runAt(1, 3));
    expect([scene.began, await running(scene)]).toEqual([[1, 2], 1]);
  });

  it('a command of the old owner is refused and frees its slot', async () => {
    const { events, reported } = await openScene();
    await events.onMessage(runAt(2, 2));
    await events.onMessage(runAt(1, 1));
    expect(reported).toMatchObject([{ type: 'attemptFailed', fence: fence(1), job: run(1).job, shard: 0, cause: { code: 'stale-epoch' } }]);
  });
});
