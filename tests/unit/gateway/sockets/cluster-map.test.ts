import { describe, expect, it } from 'vitest';

import {
  CELL_BYTES,
  cellOf,
  CHANGE_BYTES,
  forEachChange,
  readCell,
  writeCell,
  type MapCell,
  type MapDelta,
} from '#contract/api/cluster-map.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { createClusterMap, type MapAudience } from '#gateway/sockets/cluster-map.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { inventDevice } from '#tests/support/invented-jobs.ts';

const BASE: DeviceSummary = { ...inventDevice(0).summary, os: 'linux', cores: 10, load: 0, running: 0, gpus: [] };
const device = (n: number, more: Partial<DeviceSummary> = {}): DeviceSummary => ({ ...BASE, id: `dev-${n}`, ...more });

function encoded(summary: DeviceSummary): MapCell {
  const bytes = new Uint8Array(CELL_BYTES);
  writeCell(bytes, 0, cellOf(summary, undefined));
  return readCell(bytes, 0);
}

function changesOf(delta: MapDelta | undefined): Record<number, MapCell> {
  const cells: Record<number, MapCell> = {};
  forEachChange(delta?.changes ?? new Uint8Array(), (index, cell) => (cells[index] = cell));
  return cells;
}

function openMap(devices: () => Promise<readonly DeviceSummary[]>) {
  const host = virtualHost(1);
  const watchers = new Set<MapAudience>(['admin', 'tenant']);
  const sent = { admin: [] as MapDelta[], tenant: [] as MapDelta[] };
  let epochs = 0;
  const map = createClusterMap({
    host,
    randomId: () => `epoch-${++epochs}`,
    devices,
    reputations: async () => new Map([['dev-0', { belief: 0.999, quarantined: true }]]),
    isWatched: (audience) => watchers.has(audience),
    send: (audience, delta) => void sent[audience].push(delta),
  });
  return { host, watchers, sent, map };
}

describe('a cell', () => {
  it('keeps unknown apart from 0 and from the largest value', () => {
    const unknown = { load: null, gpuMemory: null, celsius: null, watts: null, reputation: null };
    expect(encoded(device(0, { state: 'absent' }))).toMatchObject({ status: 'absent', ...unknown });
    expect(encoded(device(0, { os: 'win32', celsius: 0 }))).toMatchObject({ load: null, celsius: 0 });
    const [gpu] = inventDevice(3).summary.gpus;
    if (gpu === undefined) throw new Error('no GPU');
    const gpus = [{ ...gpu, usedBytes: gpu.memoryBytes / 4, watts: 700 }, { ...gpu, usedBytes: null }]; // prettier-ignore
    expect(encoded(device(0, { load: 900, gpus, power: 'battery' }))).toMatchObject({
      status: 'on battery', load: 254, gpuMemory: 25, watts: 700, onBattery: true,
    }); // prettier-ignore
  });
});

describe('the cluster map', () => {
  it('sends numbered deltas with only the cells that changed, and reputations only to admins', async () => {
    const { host, map, sent } = openMap(async () => Array.from({ length: 100 }, (_, n) => device(n)));
    const [admin, tenant] = await Promise.all([map.snapshot('admin'), map.snapshot('tenant')]);
    expect(readCell(admin.cells, 0)).toMatchObject({ reputation: 99, quarantined: true });
    expect(readCell(tenant.cells, 0)).toMatchObject({ reputation: null, quarantined: false });
    map.update(device(0, { load: 5 }));
    map.update(device(1, { lastSeenAt: 5 }));
    map.update(device(100, { site: 'lab', name: 'new' }));
    await host.advance(2_000);
    const [first, second] = sent.tenant;
    expect(first).toMatchObject({ epoch: tenant.epoch, seq: tenant.seq + 1, devices: [[100, ['dev-100', 'new', 'lab']]] });
    expect(first?.changes.length).toBe(2 * CHANGE_BYTES);
    expect(changesOf(first)).toMatchObject({ 0: { load: 50, reputation: null }, 100: { status: 'idle' } });
    expect(changesOf(sent.admin[0])[0]).toMatchObject({ load: 50, reputation: 99 });
    expect([second?.seq, second?.changes.length, second?.totals.connected]).toEqual([tenant.seq + 2, 0, 101]);
    map.update(device(100, { site: 'lab', name: 'renamed' }));
    await host.advance(1_000);
    expect(sent.tenant[2]?.devices).toEqual([[100, ['dev-100', 'renamed', 'lab']]]);
    map.close();
    expect(host.pendingTimers).toBe(0);
  });

  it('prefers an update to a list that was requested before it, and finds what the feed did not report', async () => {
    let listed = Promise.withResolvers<DeviceSummary[]>();
    const { host, map, sent } = openMap(() => listed.promise);
    const snapshot = map.snapshot('admin');
    map.update(device(0, { running: 1 }));
    listed.resolve([device(0)]);
    expect(readCell((await snapshot).cells, 0).status).toBe('busy');
    listed = Promise.withResolvers();
    listed.resolve([device(0, { state: 'revoked' })]);
    await host.advance(32_000);
    expect(sent.admin.flatMap((delta) => changesOf(delta)[0]?.status ?? [])).toEqual(['revoked']);
  });

  it('holds nothing without watchers or after a failed read, and starts a new epoch', async () => {
    let fails = true;
    const { host, map, watchers } = openMap(() => (fails ? Promise.reject(new Error('down')) : Promise.resolve([device(0)])));
    await expect(map.snapshot('admin')).rejects.toThrow('down');
    fails = false;
    expect((await map.snapshot('admin')).epoch).toBe('epoch-2');
    watchers.clear();
    await host.advance(1_000);
    expect(host.pendingTimers).toBe(0);
    expect((await map.snapshot('admin')).epoch).toBe('epoch-3');
  });
});
