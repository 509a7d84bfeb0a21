import { expect, it } from 'vitest';

import { readAvailability } from '#actors/history/availability.ts';
import { historyActor, type HistoryArgs } from '#actors/history/history.actor.ts';
import type { HistoryRef } from '#actors/history/history.protocol.ts';
import { readHistory } from '#actors/history/read-history.ts';
import { gridPlacement } from '#actors/placement/grid-placement.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { HOUR_MS, MINUTE_MS } from '#store/grid-history.ts';
import { createMemoryDatabase, type MemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { inventDevice } from '#tests/support/invented-jobs.ts';

const LEDGER = { cores: 8, coresClaimed: 2, gpus: [{ gpus: 1, gpusFree: 0 }] };
const DEVICE: DeviceSummary = { ...inventDevice(0).summary, running: 0, enrolledAt: 0 };

interface Coordinator {
  readonly history: HistoryRef;
  /** The devices that are connected to it. */
  readonly connected: Map<string, unknown>;
  isDatabaseDown: boolean;
}

function coordinator({ system }: Stage, database: MemoryDatabase, stagger: number, placement?: GridPlacement): Coordinator {
  const { store } = database.connect();
  const connected = new Map<string, unknown>();
  const unlessDown = (write: () => Promise<void>): Promise<void> => (self.isDatabaseDown ? Promise.reject(new Error('down')) : write());
  const writes: Partial<HistoryArgs['store']> = {
    recordSample: (...args) => unlessDown(() => store.recordSample(...args)),
    recordAvailability: (...args) => unlessDown(() => store.recordAvailability(...args)),
  };
  const args = {
    store: { ...store, ...writes },
    log: { warn() {} },
    placement: placement ?? { completeLedgers: async () => [LEDGER] },
    devices: { live: async () => connected },
    stagger,
  } as unknown as HistoryArgs;
  const self = { history: system.spawn({ actor: historyActor, restart: 'permanent', args }), connected, isDatabaseDown: false };
  return self;
}

/** Advances to 5 s after the start of an hour. */
const nextHour = ({ host }: Stage): Promise<unknown> => host.advance(HOUR_MS - (host.clock.wall() % HOUR_MS) + 5_000);

it('records each period once with several coordinators, and leaves a gap where none could write', () =>
  withSystem(async (stage) => {
    const database = createMemoryDatabase();
    const { store } = database.connect();
    await nextHour(stage);
    const all = [0, 0, 0.9].map((stagger) => coordinator(stage, database, stagger));
    await stage.host.advance(20_000);
    for (const one of all) one.isDatabaseDown = true;
    await stage.host.advance(20_000);
    for (const one of all.slice(2)) one.isDatabaseDown = false;
    await stage.host.advance(10_000);
    const hour = await readHistory(store, 'hour', null, stage.host.clock.wall());
    expect(hour.series.cores.slice(-6)).toEqual([null, 8, 8, null, null, 8]);
    expect(hour.series.failedAttempts.slice(-6)).toEqual([null, 0, 0, null, null, 0]);
    const { series } = await readHistory(store, 'month', null, stage.host.clock.wall());
    expect([series.coresClaimed.at(-1), series.gpusBusy.at(-1), series.gpusBusy.at(-2)]).toEqual([2, 1, null]);
  }));

it('leaves a gap, and no reduced figures, while another coordinator does not reply', () =>
  withSystem(async (stage) => {
    const database = createMemoryDatabase();
    let isReplying = true;
    const other = { ledgers: async () => (isReplying ? [LEDGER] : Promise.reject(new Error('timed out'))) };
    const relay = gridPlacement({ others: () => new Map([['other', other]]) } as never, { ledgers: async () => [LEDGER] } as never);
    await nextHour(stage);
    coordinator(stage, database, 0, relay);
    for (isReplying of [true, false, true]) await stage.host.advance(10_000);
    const { series } = await readHistory(database.connect().store, 'hour', null, stage.host.clock.wall());
    expect(series.cores.slice(-3)).toEqual([16, null, 16]);
  }));

it('deletes what no span reaches any more', () =>
  withSystem(async (stage) => {
    const database = createMemoryDatabase();
    coordinator(stage, database, 0);
    const sizes: number[][] = [];
    for (let month = 0; month < 2; month++) {
      await stage.host.advance(MINUTE_MS);
      stage.host.skewWall(32 * 24 * HOUR_MS);
      await stage.host.advance(MINUTE_MS);
      sizes.push([database.tables.historyBuckets.size, database.tables.availability.size]);
    }
    expect(sizes[1]).toEqual(sizes[0]);
    expect(sizes[0]?.[1]).toBe(1);
  }));

it('keeps the most restrictive status of each minute, and tells an absent device from an absent coordinator', () =>
  withSystem(async (stage) => {
    const database = createMemoryDatabase();
    await nextHour(stage);
    const one = coordinator(stage, database, 0);
    const minute = (): Promise<unknown> => stage.host.advance(MINUTE_MS);
    one.connected.set(DEVICE.id, { summary: async () => DEVICE });
    await minute();
    for (const status of ['busy', 'in use', 'idle'] as const) one.history.deviceStatus({ device: DEVICE.id, status });
    await minute();
    one.connected.clear();
    await minute();
    one.isDatabaseDown = true;
    await minute();
    await stage.host.advance(10_000);
    const { spans } = await readAvailability(database.connect().store, { ...DEVICE, running: 1 }, stage.host.clock.wall());
    expect(spans.map(({ status, from, to }) => `${status} ${(to - from) / MINUTE_MS}`)).toEqual([
      'null 1435', 'idle 1', 'in use 1', 'absent 1', 'null 1', 'busy 1',
    ]); // prettier-ignore
  }));

it('shows that a desk was in use for 24 hours, and deletes that an hour later', () =>
  withSystem(async (stage) => {
    const database = createMemoryDatabase();
    const [{ store }, { host }] = [database.connect(), stage];
    await nextHour(stage);
    const hour = host.clock.wall() - 5_000;
    const { connected } = coordinator(stage, database, 0);
    connected.set(DEVICE.id, { summary: async () => ({ ...DEVICE, inUse: true }) });
    await host.advance(MINUTE_MS);
    connected.clear();
    async function after(minutes: number): Promise<boolean[]> {
      host.skewWall(hour + (minutes - 1) * MINUTE_MS + 5_000 - host.clock.wall());
      await host.advance(MINUTE_MS);
      const { spans } = await readAvailability(store, DEVICE, host.clock.wall());
      return [spans.some(({ status }) => status === 'in use'), (await store.availabilityOf(DEVICE.id, [hour])).size > 0];
    }
    expect(await after(24 * 60 - 1)).toEqual([true, true]);
    expect(await after(24 * 60)).toEqual([false, true]);
    expect(await after(25 * 60 + 2)).toEqual([false, false]);
  }));
