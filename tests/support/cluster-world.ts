import type { Host } from '#runtime/actor/host.ts';
import { createSystem, type System } from '#runtime/actor/system.ts';
import type { ClusterTimes } from '#runtime/cluster/cluster-options.ts';
import { createCluster, type Cluster } from '#runtime/cluster/cluster.ts';
import { hostEntities } from '#runtime/cluster/entities.ts';
import type { EntityHost } from '#runtime/cluster/entity-host.ts';
import { createMemoryCluster, type MemoryCluster } from '#runtime/cluster/memory/memory-cluster.ts';
import type { EntityDeadLetter } from '#runtime/cluster/courier.ts';
import { sliceHost } from '#runtime/cluster/slices.ts';
import { runTimers, type TimerRunner } from '#runtime/cluster/timers.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { VirtualHost } from '#runtime/simulation/virtual-host.ts';

import { CounterProtocol, counterActor, ReportProtocol, type Note } from './counter-entity.ts';
import { seededEntropy } from './link-pair.ts';
import { createWire, type Wire } from './link-wire.ts';
import { virtualProcess } from './virtual-process.ts';

export const WORLD_PARTITIONS = 32;

const silentLog: Log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {}, child: () => silentLog };

/** One simulated process. A dead one runs nothing, and a frozen one runs the callbacks that it missed when it thaws. */
export interface WorldNode {
  readonly id: string;
  readonly system: System;
  readonly cluster: Cluster;
  readonly hosts: Map<string, EntityHost>;
  readonly deadLetters: EntityDeadLetter[];
  start(): Promise<void>;
  stop(): Promise<void>;
  kill(): void;
  freeze(): void;
  thaw(): void;
  readonly state: 'alive' | 'frozen' | 'dead';
}

export interface World {
  readonly database: MemoryCluster;
  readonly nodes: WorldNode[];
  /** The writes that the store accepted or rejected. */
  readonly writes: { readonly node: string; readonly id: string; readonly epoch: number; readonly taken: boolean }[];
  /** The tells that the counters have handled on any node, in order. */
  readonly notes: (Note & { readonly id: string; readonly node: string })[];
  add(id: string): WorldNode;
  /** Adds and starts a node, and advances the time by `ms`. */
  join(id: string, ms: number): Promise<WorldNode>;
  /** Partitions two nodes from each other until `repair` is called. */
  part(a: string, b: string): void;
  repair(): void;
  /** Shifts the database's wall clock, which measures leases. */
  skewCalendar(ms: number): void;
  end(): Promise<void>;
}

/**
 * A cluster of counters in virtual time: real nodes, one in-memory store and simulated connections. Durable timers are polled every
 * `timersMs`.
 */
export function clusterWorld(virtual: VirtualHost, times: Partial<ClusterTimes> = {}, timersMs = 100): World {
  // Round up to whole milliseconds, as real timers do. With fractions, rounding errors would make timers fire slightly early, repeatedly.
  const host: Host = {
    ...virtual,
    scheduler: { ...virtual.scheduler, after: (ms, run) => virtual.scheduler.after(Math.ceil(ms), run) },
  };
  const calendar = virtualProcess(virtual, 'database');
  const database = createMemoryCluster(calendar.host.clock, WORLD_PARTITIONS);
  const nodes: WorldNode[] = [];
  const writes: World['writes'] = [];
  const notes: World['notes'] = [];
  const wires: { readonly wire: Wire; readonly ends: readonly [string, string] }[] = [];
  const parted = new Set<string>();
  let seeds = 0;
  const pair = (a: string, b: string): string => [a, b].sort().join(' ');

  function add(id: string): WorldNode {
    let state: WorldNode['state'] = 'alive';
    let missed: (() => void)[] = [];
    /** Wraps a callback so that it runs only in a live process. In a frozen one it runs at the thaw. */
    function live<A extends readonly unknown[]>(run: (...args: A) => void): (...args: A) => void {
      return (...args) => {
        if (state === 'alive') run(...args);
        else if (state === 'frozen') missed.push(() => run(...args));
      };
    }
    const mortal: Host = {
      clock: host.clock,
      random: () => host.random(),
      scheduler: {
        microtask: (run) => host.scheduler.microtask(live(run)),
        yieldThen: (run) => host.scheduler.yieldThen(live(run)),
        after: (ms, run) => host.scheduler.after(ms, live(run)),
      },
    };
    /** The store as this process sees it: calls and results are delivered only while the process runs. */
    function reach<T extends object>(store: T): T {
      return new Proxy(store, {
        get(target, name) {
          const method = Reflect.get(target, name) as (...args: unknown[]) => Promise<unknown>;
          return (...args: unknown[]) =>
            new Promise((resolve, reject) => {
              const call = live(() => {
                // The request and the response each take time, during which faults may occur.
                mortal.scheduler.after(
                  host.random() * 3,
                  () =>
                    void method(...args).then(
                      (value) => void mortal.scheduler.after(host.random() * 3, () => resolve(value)),
                      (error: unknown) => void mortal.scheduler.after(host.random() * 3, () => reject(error)),
                    ),
                );
              });
              call();
            });
        },
      });
    }
    const seen = { ...database.entities };
    seen.write = async (key, expected, bytes) => {
      const taken = await database.entities.write(key, expected, bytes);
      writes.push({ node: id, id: key.id, epoch: expected.epoch, taken });
      return taken;
    };
    const slices = sliceHost(mortal);
    const system = createSystem({ name: id, host: slices.host });
    const deadLetters: EntityDeadLetter[] = [];
    const hosts = new Map<string, EntityHost>();
    const cluster = createCluster({
      host: mortal,
      slices,
      system,
      store: reach(database.store),
      node: { id, address: id, host: 'world', weight: 1 },
      key: generateKeyPair(seededEntropy((seeds += 1))),
      partitions: WORLD_PARTITIONS,
      hosts,
      protocols: [CounterProtocol, ReportProtocol],
      log: silentLog,
      onDeadLetter: (letter) => deadLetters.push(letter),
      times,
      dial(address, onRefused) {
        const other = nodes.find((one) => one.id === address);
        const wire = createWire({ host: virtual, random: () => host.random(), delayMs: [0.1, 2], remembers: false });
        wires.push({ wire, ends: [id, address] });
        if (parted.has(pair(id, address))) wire.freeze('both');
        else if (other === undefined || other.state === 'dead') {
          mortal.scheduler.after(1, () => {
            onRefused();
            wire.cut([0, 0]);
          });
        } else if (other.state === 'frozen') wire.freeze('server');
        else other.cluster.accept(wire.server);
        return wire.client;
      },
    });
    const timers: TimerRunner = runTimers({
      host: mortal,
      store: reach(database.timers),
      hosts,
      owned: () => (cluster.isHeld ? cluster.owned : new Map()),
      onFailure: () => undefined,
      pollMs: timersMs,
    });
    hosts.set(
      'counter',
      hostEntities({
        system,
        kind: 'counter',
        actor: counterActor((counter, note) => notes.push({ id: counter, node: id, ...note })),
        store: reach(seen),
        timersOf: (key, epoch) => timers.of(key, epoch),
        partitions: WORLD_PARTITIONS,
        idleMs: 5_000,
      }),
    );
    const node: WorldNode = {
      id,
      system,
      cluster,
      hosts,
      deadLetters,
      start: () => cluster.start(),
      async stop() {
        timers.stop();
        await cluster.stop();
        await system.shutdown();
        state = 'dead';
      },
      kill() {
        state = 'dead';
        missed = [];
        for (const { wire, ends } of wires) if (ends.includes(id)) wire.cut([0, 0]);
      },
      freeze() {
        state = 'frozen';
        for (const { wire, ends } of wires) if (ends.includes(id)) wire.freeze(ends[0] === id ? 'client' : 'server');
      },
      thaw() {
        state = 'alive';
        const late = missed;
        missed = [];
        for (const run of late) run();
      },
      get state() {
        return state;
      },
    };
    nodes.push(node);
    return node;
  }

  return {
    database,
    nodes,
    writes,
    notes,
    add,
    async join(id, ms) {
      const node = add(id);
      const started = node.start();
      await virtual.advance(ms);
      await started;
      return node;
    },
    part(a, b) {
      parted.add(pair(a, b));
      for (const { wire, ends } of wires) if (pair(...ends) === pair(a, b)) wire.freeze('both');
    },
    repair: () => parted.clear(),
    skewCalendar: (ms) => calendar.skewWall(ms),
    async end() {
      for (const node of nodes) if (node.state === 'frozen') node.kill();
      const stops = nodes.filter(({ state }) => state === 'alive').map((node) => node.stop());
      for (let step = 0; step < 100; step++) await virtual.advance(500);
      await Promise.all(stops);
    },
  };
}
