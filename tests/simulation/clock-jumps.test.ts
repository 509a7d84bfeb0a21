import { expect, it } from 'vitest';

import { ClockWatch } from '#actors/retention/clock-watch.ts';
import { retentionActor } from '#actors/retention/retention.actor.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { JOB, Scene } from '#tests/contract/store-scene.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { createMemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import { withCluster } from '#tests/support/take-partitions.ts';

const HOUR = 3_600_000;
const DAY = 24 * HOUR;

/** Two coordinators that share a clock with their database, and keep a job, an audit entry and an upload for two days. */
async function worldOf(seed: number) {
  const host = virtualHost(seed, { isolated: true });
  const scene = await Scene.open(async () => ({ ...withCluster(createMemoryDatabase().connect()), close: async () => {} }));
  const { store } = scene;
  const services = { store, objects: memoryObjects(), log: logRecord() };
  const at = host.clock.wall();
  const upload = services.objects.keep(new Uint8Array([1]));
  await store.recordObjects([upload], at);
  await scene.runningJob({ shards: { count: 1 } });
  await store.moveJob(JOB, scene.epoch(), ['running'], 'cancelled', null, at);
  await store.recordAuditEvents([{ at, requestId: 'one', action: 'POST /api/jobs', status: 201 } as never]);
  const boot = () => {
    const started = createSystem({ name: 'grid', host });
    for (const holder of ['one', 'two']) {
      const args = { services, holder, clockWatch: new ClockWatch(services, host.clock), keepMs: 2 * DAY, keepEventsMs: 2 * DAY };
      started.spawn({ id: holder, actor: retentionActor, restart: 'permanent', args });
    }
    return started;
  };
  let system = boot();
  await host.settle();
  return {
    host,
    jumpWhileDown: async (ms: number) => {
      await Promise.all([system.shutdown(), host.advance(1_000)]);
      host.skewWall(ms);
      system = boot();
    },
    kept: async () =>
      [
        await store.findJob(JOB),
        await services.objects.head(upload.sha256),
        (await store.auditEvents({ action: 'POST', limit: 1 }))[0],
      ].map(Boolean),
  };
}

it.each([1, 2])('a wrong clock deletes nothing, and sweeps go on when it returns (seed %i)', async (seed) => {
  const { host, jumpWhileDown, kept } = await worldOf(seed);
  const jump = (ms: number) => (host.random() < 0.5 ? host.skewWall(ms) : jumpWhileDown(ms));
  for (let fault = 0; fault < 10; fault++) {
    const ms = Math.round((host.random() - 0.3) * 1_000 * DAY);
    await jump(ms);
    await host.advance(Math.round(host.random() ** 3 * 3 * HOUR));
    await jump(-ms);
    await host.advance(Math.round(host.random() * HOUR));
    expect(await kept()).toEqual([true, true, true]);
  }
  await host.advance(2 * DAY + 7 * HOUR);
  expect(await kept()).toEqual([false, false, false]);
});

it('a jump that lasts counts after 24 hours of running time, also on a laptop that sleeps in between', async () => {
  const { host, jumpWhileDown, kept } = await worldOf(4);
  await jumpWhileDown(10 * DAY);
  const days = [];
  for (let day = 0; day < 4; day++) {
    await host.advance(7.9 * HOUR);
    days.push((await kept())[0]);
    host.skewWall(16 * HOUR);
  }
  expect(days).toEqual([true, true, true, false]);
});
