import { describe, expect, it } from 'vitest';

import { ClockWatch, JUMP_HOLD_MS } from '#actors/retention/clock-watch.ts';
import { SWEEP_INTERVAL_MS, retentionActor, CHECK_INTERVAL_MS } from '#actors/retention/retention.actor.ts';
import type { RetentionRef } from '#actors/retention/retention.protocol.ts';
import { UNWANTED_MS } from '#actors/retention/sweep.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import { createMemoryDatabase, type MemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { USED } from '#tests/contract/store-scene.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { joinCluster } from '#tests/support/take-partitions.ts';

function subject({ system, host }: Stage, id: string, database: MemoryDatabase, objects: Objects): RetentionRef {
  void joinCluster(database.connect().cluster(host.clock), id, Number.MAX_SAFE_INTEGER);
  const services = { store: database.connect().store, objects, log: logRecord() };
  return system.spawn({
    id,
    actor: retentionActor,
    restart: 'permanent',
    args: { services, clockWatch: new ClockWatch(services, host.clock), holder: id },
  });
}

const ASK = { timeoutMs: 60_000 };

describe('the retention actor', () => {
  it('sweeps when it is due, once for all coordinators, and again after that', () =>
    withSystem(async (stage) => {
      const { host } = stage;
      const database = createMemoryDatabase();
      const objects = memoryObjects();
      const { store } = database.connect();
      let looks = 0;
      let listings = 0;
      const counted: Objects = { ...objects, endUploads: async () => ((looks += 1), 0), list: () => ((listings += 1), objects.list()) };
      subject(stage, 'one', database, counted);
      subject(stage, 'two', database, counted);
      const ref = objects.keep(new Uint8Array([1]));
      await store.recordObjects([ref], host.clock.wall());
      await host.advance(CHECK_INTERVAL_MS);
      expect(looks).toBe(1);
      await host.advance(SWEEP_INTERVAL_MS - CHECK_INTERVAL_MS);
      expect(looks).toBe(1);
      await host.advance(2 * CHECK_INTERVAL_MS);
      expect(looks).toBe(2);
      expect(await objects.head(ref.sha256)).toEqual(ref);
      for (let passed = 0; passed < UNWANTED_MS + SWEEP_INTERVAL_MS; passed += SWEEP_INTERVAL_MS) await host.advance(SWEEP_INTERVAL_MS);
      expect(await objects.head(ref.sha256)).toBeNull();
      expect(listings).toBe(1);
    }));

  it('lists the object store in a full sweep', () =>
    withSystem(async (stage) => {
      const objects = memoryObjects();
      objects.keep(new Uint8Array([1]));
      const report = subject(stage, 'one', createMemoryDatabase(), objects).sweep({ dryRun: false, full: true }, ASK);
      await stage.host.settle();
      expect(await report).toMatchObject({ adopted: 1, objects: 0 });
    }));

  it('sweeps on request unless a sweep is running, and deletes nothing in a dry run', () =>
    withSystem(async (stage) => {
      const { host } = stage;
      const database = createMemoryDatabase();
      const objects = memoryObjects();
      const ref = objects.keep(new Uint8Array([1, 2]));
      await database.connect().store.recordObjects([ref], host.clock.wall() - UNWANTED_MS - 1);
      const [one, two] = [subject(stage, 'one', database, objects), subject(stage, 'two', database, objects)];
      const dry = one.sweep({ dryRun: true }, ASK);
      await host.settle();
      expect(await dry).toMatchObject({ dryRun: true, objects: 1, bytes: 2 });
      expect(await objects.head(ref.sha256)).toEqual(ref);
      const asked = Promise.allSettled([one.sweep({ dryRun: false }, ASK), one.sweep({ dryRun: false }, ASK), two.sweep({ dryRun: false }, ASK)]); // prettier-ignore
      await host.settle();
      const settled = await asked;
      expect(settled.flatMap((s) => (s.status === 'fulfilled' ? [s.value.objects] : []))).toEqual([1]);
      for (const s of settled) if (s.status === 'rejected') expect(s.reason).toMatchObject({ code: 'CONFLICT' });
      expect(await objects.head(ref.sha256)).toBeNull();
      const again = two.sweep({ dryRun: false }, ASK);
      await host.settle();
      expect(await again).toMatchObject({ objects: 0 });
    }));

  it('keeps the history of a device’s work for months', () =>
    withSystem(async (stage) => {
      const database = createMemoryDatabase();
      const [{ store }, { host }] = [database.connect(), stage];

      await store.recordUsage([{ ...USED, id: 'u', device: 'desk', at: host.clock.wall() }]);
      await store.sumUsage();
      subject(stage, 'one', database, memoryObjects());
      const rows = [];
      for (const days of [60, 600]) {
        host.skewWall(days * 86_400_000);
        await host.advance(JUMP_HOLD_MS + SWEEP_INTERVAL_MS + 10 * CHECK_INTERVAL_MS);
        rows.push((await store.deviceWork('desk', { offset: 0, limit: 9 })).length);
      }
      expect(rows).toEqual([1, 0]);
    }));

  it('stays due while the object store is unavailable', () =>
    withSystem(async (stage) => {
      const { host } = stage;
      const database = createMemoryDatabase();
      const objects = memoryObjects();
      const ref = objects.keep(new Uint8Array([1]));
      await database.connect().store.recordObjects([ref], host.clock.wall() - UNWANTED_MS - 1);
      let away = true;
      const sometimes: Objects = { ...objects, delete: (sha256) => (away ? Promise.reject(new Error('away')) : objects.delete(sha256)) };
      subject(stage, 'one', database, sometimes);
      await host.advance(CHECK_INTERVAL_MS);
      expect(await objects.head(ref.sha256)).toEqual(ref);
      expect(await database.connect().store.sweepStatus()).toEqual({ lastAt: null, problem: 'away' });
      away = false;
      for (let minutes = 0; minutes < 11; minutes++) await host.advance(CHECK_INTERVAL_MS);
      expect(await database.connect().store.sweepStatus()).toEqual({ lastAt: expect.any(Number), problem: null });
      expect(await objects.head(ref.sha256)).toBeNull();
    }));

  it('deletes nothing if the clock is wrong', () =>
    withSystem(async (stage) => {
      const { host, system } = stage;
      const objects = memoryObjects();
      const { store } = createMemoryDatabase().connect();
      const ref = objects.keep(new Uint8Array([1]));
      await store.recordObjects([ref], host.clock.wall() - UNWANTED_MS - 1);
      const services = { store: { ...store, clockSkew: async () => 9_000 * 3_600_000 }, objects, log: logRecord() };
      const one = system.spawn({
        id: 'one',
        actor: retentionActor,
        restart: 'permanent',
        args: { services, clockWatch: new ClockWatch(services, host.clock), holder: 'one' },
      });
      const asked = one.sweep({ dryRun: false }, ASK).catch((error: unknown) => error);
      await host.settle();
      expect(await asked).toMatchObject({ code: 'CONFLICT', message: expect.stringContaining('9000 hours') as string });
      await host.advance(2 * CHECK_INTERVAL_MS);
      expect(await objects.head(ref.sha256)).toEqual(ref);
    }));
});
