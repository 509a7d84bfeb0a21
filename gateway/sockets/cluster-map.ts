import {
  CELL_BYTES,
  cellOf,
  diffCells,
  writeCell,
  type LowestReputation,
  type MapDelta,
  type MapDevice,
  type MapSnapshot,
} from '#contract/api/cluster-map.ts';
import { fleetTotals, type FleetTotals } from '#contract/api/device-status.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import type { Host } from '#runtime/actor/host.ts';

const DELTA_MS = 1_000;
/** The feed (the calls of `update`) lacks reputations and changes of disconnected devices, so everything is read again this often. */
const RELOAD_MS = 30_000;

/** Reputations are earned with all tenants' modules, so only `admin` has them. */
export type MapAudience = 'admin' | 'tenant';
const AUDIENCES = ['admin', 'tenant'] as const;

export interface ClusterMapOptions {
  readonly host: Pick<Host, 'scheduler'>;
  readonly randomId: () => string;
  readonly devices: () => Promise<readonly DeviceSummary[]>;
  readonly reputations: () => Promise<ReadonlyMap<string, LowestReputation>>;
  readonly isWatched: (audience: MapAudience) => boolean;
  readonly send: (audience: MapAudience, delta: MapDelta) => void;
}

export interface ClusterMap {
  /** The caller must already count as a watcher, so that it receives all deltas that follow. */
  snapshot(audience: MapAudience): Promise<MapSnapshot>;
  update(device: DeviceSummary): void;
  close(): void;
}

interface WatchPeriod {
  readonly loaded: Promise<void>;
  snapshot(audience: MapAudience): MapSnapshot;
  update(device: DeviceSummary): void;
  close(): void;
}

/**
 * The live state of the web UI's map of devices, kept only while a client watches it. The field `epoch` is a random id of one series of
 * deltas, unrelated to the epochs of partitions; when it changes, clients load a new snapshot.
 */
export function createClusterMap(options: ClusterMapOptions): ClusterMap {
  let current: WatchPeriod | null = null;
  return {
    async snapshot(audience) {
      const epoch = (current ??= openWatchPeriod(options, () => (current = null)));
      await epoch.loaded;
      return epoch.snapshot(audience);
    },
    update: (device) => current?.update(device),
    close: () => current?.close(),
  };
}

function openWatchPeriod(options: ClusterMapOptions, onClosed: () => void): WatchPeriod {
  const { scheduler } = options.host;
  let epoch = options.randomId();
  /** A device's index is its position here. */
  const latest = new Map<string, DeviceSummary>();
  let reputations: ReadonlyMap<string, LowestReputation> = new Map();
  /** The devices that the feed has reported since the last read began. The read must not overwrite their newer state. */
  const reported = new Set<string>();
  /** What watchers have after delta `seq`. */
  let seq = 0;
  const devices: MapDevice[] = [];
  const cells = { admin: new Uint8Array(), tenant: new Uint8Array() };
  let totals: FleetTotals = fleetTotals([]);
  let isClosed = false;
  let deltaTimer: { cancel(): void } | undefined;
  let reloadTimer: { cancel(): void } | undefined;

  async function read(): Promise<void> {
    reported.clear();
    const [list, lowest] = await Promise.all([options.devices(), options.reputations()]);
    reputations = lowest;
    for (const device of list) if (!reported.has(device.id)) latest.set(device.id, device);
  }

  function publish(): void {
    // The positions change when a device leaves, so the watchers must load a new snapshot.
    if ([...latest.values()].filter(({ id, retired }) => retired && latest.delete(id)).length > 0) {
      epoch = options.randomId();
      devices.length = 0;
    }
    const listed: [number, MapDevice][] = [];
    const next = { admin: new Uint8Array(latest.size * CELL_BYTES), tenant: new Uint8Array(latest.size * CELL_BYTES) };
    let index = 0;
    for (const device of latest.values()) {
      const { id, name, site = null } = device;
      // Lists a device that is new at this index, or whose name or site has changed.
      const [, listedName, listedSite] = devices[index] ?? [];
      if (listedName !== name || listedSite !== site) listed.push([index, (devices[index] = [id, name, site])]);
      const cell = cellOf(device, undefined);
      const reputation = reputations.get(id);
      writeCell(next.tenant, index * CELL_BYTES, cell);
      writeCell(next.admin, index * CELL_BYTES, reputation === undefined ? cell : cellOf(device, reputation));
      index += 1;
    }
    seq += 1;
    totals = fleetTotals(latest.values());
    for (const audience of AUDIENCES) {
      // The first state reaches its watchers as a snapshot.
      if (seq > 1 && options.isWatched(audience))
        options.send(audience, { epoch, seq, totals, devices: listed, changes: diffCells(cells[audience], next[audience]) });
      cells[audience] = next[audience];
    }
  }

  function tick(): void {
    if (isClosed) return;
    publish();
    deltaTimer = scheduler.after(DELTA_MS, () => (AUDIENCES.some(options.isWatched) ? tick() : close()));
  }

  function scheduleReload(): void {
    // After a failure the map continues with what the feed reports.
    if (!isClosed) reloadTimer = scheduler.after(RELOAD_MS, () => void read().then(scheduleReload, scheduleReload));
  }

  function close(): void {
    if (isClosed) return;
    isClosed = true;
    deltaTimer?.cancel();
    reloadTimer?.cancel();
    onClosed();
  }

  return {
    loaded: read().then(
      () => {
        tick();
        scheduleReload();
      },
      (error: unknown) => {
        close();
        throw error;
      },
    ),
    snapshot: (audience) => ({ epoch, seq, totals, devices: [...devices], cells: cells[audience] }),
    update(device) {
      reported.add(device.id);
      latest.set(device.id, device);
    },
    close,
  };
}
