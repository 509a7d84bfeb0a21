import {
  CELL_BYTES,
  forEachChange,
  readCell,
  type MapCell,
  type MapDelta,
  type MapDevice,
  type MapSnapshot,
} from '#contract/api/cluster-map.ts';
import { fleetTotals, type FleetTotals } from '#contract/api/device-status.ts';
import type { ProblemJson } from '#contract/api/live.ts';

import type { GridSocket } from './grid-socket.ts';
import { type LiveView, onDemand } from './on-demand.ts';
import { asProblem, isTransient, UNREACHABLE, unsupportedFormat } from './problem.ts';
import { Reloader } from './reloader.ts';
import { createSource, type Source } from './source.ts';
import type { Timing } from './timing.ts';

/** `cells[i]` belongs to `devices[i]`. `devices` stays the same array until a device is added or changes its site. */
export interface MapView {
  readonly isLoaded: boolean;
  readonly problem: ProblemJson | null;
  readonly totals: FleetTotals;
  readonly devices: readonly MapDevice[];
  readonly cells: readonly MapCell[];
}

const NOT_LOADED: MapView = { isLoaded: false, problem: null, totals: fleetTotals([]), devices: [], cells: [] };

/** Loads a snapshot and applies the deltas. After a reconnect, or a gap in their numbers, it loads a new snapshot. */
export function watchClusterMap(socket: GridSocket, timing: Timing): LiveView<MapView> {
  const view = createSource(NOT_LOADED);
  let position: Pick<MapSnapshot, 'epoch' | 'seq'> | null = null;
  /** The deltas that arrive while a snapshot is being loaded; null at other times. */
  let early: MapDelta[] | null = null;
  const reloader = new Reloader(timing, load);

  async function load(): Promise<void> {
    const isCurrent = reloader.begin();
    position = null;
    const buffered: MapDelta[] = (early = []);
    try {
      const { epoch, seq, totals, devices, cells } = (await socket.request('map')) as MapSnapshot;
      if (!isCurrent()) return;
      // A browser receives an ArrayBuffer.
      const bytes = new Uint8Array(cells);
      position = { epoch, seq };
      early = null;
      view.set({ isLoaded: true, problem: null, totals, devices, cells: devices.map((_, index) => readCell(bytes, index * CELL_BYTES)) });
      for (const delta of buffered) if (delta.epoch === epoch && delta.seq > seq) receive(delta);
    } catch (error) {
      if (!isCurrent()) return;
      early = null;
      const problem = asProblem(error, unsupportedFormat('The coordinator sent the cluster map'));
      // The connection's banner reports an unreachable coordinator.
      if (problem.code !== UNREACHABLE.code) view.set({ ...view.get(), problem });
      if (isTransient(problem)) reloader.retrySoon();
    }
  }

  function receive(delta: MapDelta): void {
    if (early !== null) return void early.push(delta);
    if (position === null) return;
    if (delta.epoch !== position.epoch || delta.seq !== position.seq + 1) return void load();
    position = { epoch: delta.epoch, seq: delta.seq };
    let { devices, cells } = view.get();
    if (delta.devices.length > 0) devices = Object.assign([...devices], Object.fromEntries(delta.devices));
    if (delta.changes.byteLength > 0) {
      const changed = [...cells];
      forEachChange(new Uint8Array(delta.changes), (index, cell) => (changed[index] = cell));
      cells = changed;
    }
    view.set({ isLoaded: true, problem: null, totals: delta.totals, devices, cells });
  }

  const offDelta = socket.on('map', (delta) => receive(delta as MapDelta));
  reloader.follow(socket);

  return {
    view,
    close() {
      reloader.close();
      offDelta();
      if (reloader.isConnected) socket.request('map:unwatch').catch(() => {});
    },
  };
}

const shared = new WeakMap<GridSocket, Source<MapView>>();

/** The map of a session, shared by its pages. It is not a field of the session, so that other pages do not load this code. */
export function clusterMapOf({ socket, timing }: { readonly socket: GridSocket; readonly timing: Timing }): Source<MapView> {
  const map = shared.get(socket) ?? onDemand(timing, NOT_LOADED, () => watchClusterMap(socket, timing)).view;
  shared.set(socket, map);
  return map;
}
