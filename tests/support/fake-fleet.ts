import { randomUUID } from 'node:crypto';
import type { ServerResponse } from 'node:http';

import type { Server, Socket } from 'socket.io';

import { readAvailability } from '#actors/history/availability.ts';
import { readHistory } from '#actors/history/read-history.ts';
import type { DeviceActivity } from '#contract/api/history.ts';
import type { DeviceSummary, DeviceTrust, ProblemJson } from '#contract/api/live.ts';
import { createClusterMap } from '#gateway/sockets/cluster-map.ts';
import { realHost } from '#runtime/host.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';

export interface FakeFleet {
  list(): DeviceSummary[];
  set(device: DeviceSummary): void;
  /** Serves `/api/history` and the routes of one device. */
  respond(response: ServerResponse, pathname: string, refuse: (status: number, problem: ProblemJson) => void): Promise<void>;
  /** Serves the events of devices and of the map. */
  serve(socket: Socket): void;
  close(): void;
}

/** The devices of fake-grid.ts, with the real cluster map and an empty history. */
export function fakeFleet(io: Server, initial: readonly DeviceSummary[]): FakeFleet {
  const devices = new Map(initial.map((device) => [device.id, device]));
  const store = createMemoryStore();
  const map = createClusterMap({
    host: realHost(),
    randomId: randomUUID,
    devices: async () => [...devices.values()],
    reputations: async () => new Map(),
    isWatched: (audience) => io.of('/').adapter.rooms.has(audience),
    send: (audience, delta) => void io.to(audience).emit('map', delta),
  });

  function set(device: DeviceSummary): DeviceSummary {
    devices.set(device.id, device);
    map.update(device);
    if (io.of('/').adapter.rooms.has('devices')) io.to('devices').emit('device', device);
    return device;
  }

  return {
    list: () => [...devices.values()],
    set,
    async respond(response, pathname, refuse) {
      const send = (value: unknown): void => void response.writeHead(200).end(JSON.stringify(value));
      if (pathname === '/api/history') return send(await readHistory(store, 'hour', null, Date.now()));
      const [, , , id = '', part = ''] = pathname.split('/');
      const device = devices.get(id);
      if (!device) return refuse(404, { code: 'NOT_FOUND', message: `There is no device ${id}.` });
      if (part === '') return send(device);
      if (part === 'activity') return send({ attempts: [], otherAttempts: device.running, gpuJobBytes: [] } satisfies DeviceActivity);
      if (part === 'availability') return send(await readAvailability(store, device, Date.now()));
      if (part === 'trust')
        return send({ device: id, principal: 'owner:ann', trusted: false, classes: null, apps: [], pauses: [] } satisfies DeviceTrust);
      send(set({ ...device, state: part === 'drain' ? 'draining' : 'present', drainOrdered: part === 'drain' || undefined }));
    },
    serve(socket) {
      // The list itself is served by the fake grid, which can delay or refuse it.
      socket.on('devices', () => void socket.join('devices'));
      socket.on('devices:unwatch', (reply: (answer: unknown) => void) => {
        void socket.leave('devices');
        reply({ ok: true, value: true });
      });
      socket.on('map', (reply: (answer: unknown) => void) => {
        void socket.join('admin');
        void map.snapshot('admin').then((value) => reply({ ok: true, value }));
      });
      socket.on('map:unwatch', (reply: (answer: unknown) => void) => {
        void socket.leave('admin');
        reply({ ok: true, value: true });
      });
    },
    close: () => map.close(),
  };
}
