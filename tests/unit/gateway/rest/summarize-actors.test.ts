import { describe, expect, it, onTestFinished } from 'vitest';

import { createRecentCrashes } from '#coordinator/recent-crashes.ts';
import { summarizeActors } from '#gateway/rest/summarize-actors.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { realHost } from '#runtime/host.ts';

const ASK = { timeoutMs: 30_000 };

const device = defineActor({
  protocol: protocol('device', { crash: tell<string>(), ping: ask<void, true>() }),
  start: () => ({
    crash(message) {
      throw new Error(message);
    },
    ping: () => true as const,
  }),
});

async function fleet(size: number) {
  const crashes = createRecentCrashes();
  const system = createSystem({ name: 'test', host: realHost(), onCrash: (crash) => crashes.add(crash) });
  onTestFinished(() => system.shutdown());
  const devices = defineActor({
    protocol: protocol('devices', { refs: ask<void, ReturnType<typeof spawnAll>>() }),
    start(context) {
      const refs = spawnAll(context);
      return { refs: () => refs };
    },
  });
  function spawnAll(parent: Pick<typeof system, 'spawn'>) {
    return Array.from({ length: size }, (_, n) =>
      parent.spawn({ id: `Dev-${n}`, actor: device, restart: n < 60 ? 'temporary' : 'permanent' }),
    );
  }
  const refs = await system.spawn({ id: 'devices', actor: devices, restart: 'permanent' }).refs(undefined, ASK);
  system.spawn({ id: 'alone', actor: device, restart: 'permanent' });
  return { system, crashes, refs };
}

describe('summarizeActors', () => {
  it('describes 10,000 actors in less than 10 KB, with the restarted one and the deepest mailbox first', async () => {
    const { system, refs } = await fleet(10_000);
    refs[9_000]?.crash('x'.repeat(100_000));
    await refs[9_000]?.ping(undefined, ASK);
    const pings = [7, 7, 8].map((n) => refs[n]?.ping(undefined, ASK) ?? Promise.resolve(true));
    const summary = summarizeActors(system.inspect(), {});
    await Promise.all(pings);

    expect(summary.kinds).toMatchObject([
      { kind: 'devices', count: 1, restarts: 0 },
      {
        kind: 'devices/device',
        count: 10_000,
        states: { idle: 10_000 },
        queued: 3,
        maxQueued: 2,
        restarts: 1,
        lastError: `Error: ${'x'.repeat(493)}…`,
      },
      { kind: 'device', count: 1 },
    ]);
    expect([summary.matching, summary.actors.length]).toEqual([10_002, 50]);
    expect(summary.actors.slice(0, 3).map(({ path }) => path)).toEqual(['/devices/Dev-9000', '/devices/Dev-7', '/devices/Dev-8']);
    expect(JSON.stringify(summary).length).toBeLessThan(10_000);
  });

  it('filters the actors by kind and by a part of the path', async () => {
    const { system } = await fleet(11);
    const paths = (filter: object): string[] => summarizeActors(system.inspect(), filter).actors.map(({ path }) => path);
    expect(paths({ kind: 'device' })).toEqual(['/alone']);
    expect(paths({ kind: 'devices/device', find: 'dEv-1' })).toEqual(['/devices/Dev-1', '/devices/Dev-10']);
    expect(paths({ kind: 'none' })).toEqual([]);
  });

  it('keeps the last 50 crashes, also of actors that were not restarted', async () => {
    const { crashes, refs } = await fleet(60);
    // One after another, because different actors handle their messages in no fixed order.
    for (const [n, ref] of refs.entries()) {
      ref.crash(`number ${n}`);
      await expect.poll(() => crashes.list()[0]?.path, { interval: 1 }).toBe(`/devices/Dev-${n}`);
    }
    expect(crashes.list()[0]).toMatchObject({ path: '/devices/Dev-59', during: 'crash', error: 'Error: number 59', outcome: 'stop' });
    expect(crashes.list()).toHaveLength(50);
  });
});
