import { virtualHost, type VirtualHost } from '#runtime/simulation/virtual-host.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { clusterWorld as raise, WORLD_PARTITIONS, type World as Cluster } from '#tests/support/cluster-world.ts';
import type { Counted, CounterState } from '#tests/support/counter-entity.ts';
import { createTrace, type Trace } from '#tests/support/simulation-trace.ts';

import { Violations, type World } from './world.ts';

const COUNTERS = Array.from({ length: 8 }, (_, n) => `counter-${n}`);
const LOOK_MS = 100;
/** No counter sets a durable timer here. Polling for timers ten times a second would be 40 % of all events of a run. */
const TIMERS_MS = 1_000;
/** How often the database clock is changed in each round. */
const JUMPS = 0.1;
/** After the faults stop, every partition must have one owner and every counter must respond within this time. */
const TIMEOUT_MS = 30_000;

/** The invariants of a cluster, observed from outside. */
class ClusterPromises {
  readonly #violations: Violations;
  readonly #trace: Trace;
  readonly #world: Cluster;
  /** Every owner that a partition has had, by `partition epoch`. */
  readonly #owners = new Map<string, string>();
  /** What each node owned at the last check. */
  readonly #owned = new Map<string, Map<number, number>>();
  readonly #highest = new Map<string, number>();
  /** Acknowledged numbers, by counter and sender: the highest and how many. */
  readonly #answered = new Map<string, { highest: number; count: number }>();
  #writesSeen = 0;
  #notesSeen = 0;
  /** The last number that each incarnation of a counter received, by counter, sender and epoch. */
  readonly #lastNotes = new Map<string, Map<number, number>>();

  constructor(violations: Violations, trace: Trace, world: Cluster) {
    this.#violations = violations;
    this.#trace = trace;
    this.#world = world;
  }

  answered(counter: string, sender: string, n: number): void {
    const key = `${counter} ${sender}`;
    const before = this.#answered.get(key) ?? { highest: 0, count: 0 };
    this.#answered.set(key, { highest: Math.max(before.highest, n), count: before.count + 1 });
  }

  look(): void {
    for (const { id, cluster } of this.#world.nodes) {
      const before = this.#owned.get(id) ?? new Map<number, number>();
      this.#owned.set(id, before);
      for (const [partition, epoch] of cluster.owned) {
        if (before.get(partition) === epoch) continue;
        before.set(partition, epoch);
        const key = `${partition} ${epoch}`;
        const owner = this.#owners.get(key);
        if (owner === undefined) {
          this.#owners.set(key, id);
          this.#trace.note(`${id} has ${partition}`);
        } else if (owner !== id) this.#violations.add(`epoch ${epoch} of partition ${partition} is ${owner}'s and ${id}'s`);
      }
    }
    const { writes, notes } = this.#world;
    for (; this.#writesSeen < writes.length; this.#writesSeen++) {
      const write = writes[this.#writesSeen];
      if (write === undefined) break;
      const { id, node, epoch, taken } = write;
      this.#trace.note(`${node} writes ${id}${taken ? '' : ', refused'}`);
      if (!taken) continue;
      const highest = this.#highest.get(id) ?? 0;
      if (epoch < highest) this.#violations.add(`a write of ${node} on ${id} was accepted with epoch ${epoch} after ${highest}`);
      this.#highest.set(id, Math.max(epoch, highest));
    }
    for (; this.#notesSeen < notes.length; this.#notesSeen++) {
      const note = notes[this.#notesSeen];
      if (note === undefined) break;
      this.#heard(note);
    }
  }

  /** On any owner, no incarnation of a counter receives a number after it or an earlier incarnation received a later one. */
  #heard({ id, node, sender, n, epoch }: Cluster['notes'][number]): void {
    const key = `${id} ${sender}`;
    const incarnations = this.#lastNotes.get(key) ?? new Map<number, number>();
    this.#lastNotes.set(key, incarnations);
    for (const [incarnation, last] of incarnations)
      if (incarnation <= epoch && n <= last) this.#violations.add(`${id} on ${node} received ${n} from ${sender} after ${last}`);
    incarnations.set(epoch, n);
  }

  /** Every running node accounts for every message. */
  balanced(): void {
    for (const { id, cluster, system, state } of this.#world.nodes) {
      if (state !== 'alive') continue;
      const { sent, received, delivered, forwarded, returned, deadLettered, waiting } = cluster.counts();
      if (delivered + forwarded + returned + deadLettered + waiting !== sent + received)
        this.#violations.add(`${id} has not accounted for every message to entities`);
      const actors = system.accounting();
      if (actors.sent !== actors.handled + actors.deadLettered + actors.queued)
        this.#violations.add(`${id} has not accounted for every message to actors`);
    }
  }

  shared(): string | null {
    const owners = new Map<number, string>();
    for (const { id, cluster, state } of this.#world.nodes) {
      if (state !== 'alive') continue;
      for (const partition of cluster.owned.keys()) {
        if (owners.has(partition)) return `partition ${partition} is owned by ${owners.get(partition) ?? ''} and ${id}`;
        owners.set(partition, id);
      }
    }
    return owners.size === WORLD_PARTITIONS ? null : `${WORLD_PARTITIONS - owners.size} partitions have no owner`;
  }

  /** What has been acknowledged so far. Any later request must find it in the counter. */
  due(counter: string): ReadonlyMap<string, number> {
    const due = new Map<string, number>();
    for (const [key, { highest }] of this.#answered) {
      const [id, sender = ''] = key.split(' ');
      if (id === counter) due.set(sender, highest);
    }
    return due;
  }

  kept(counter: string, { last }: CounterState, due: ReadonlyMap<string, number>): void {
    for (const [sender, highest] of due) {
      if ((last[sender] ?? 0) < highest)
        this.#violations.add(`${counter} reported the count ${highest} to ${sender}, but has ${last[sender] ?? 0}`);
    }
  }
}

/** Coordinators that join, die, freeze and are cut off from each other, with entities that move between them under load. */
export const clusterWorld: World = async (seed, { keep = 0 } = {}) => {
  const host = virtualHost(seed, { isolated: true });
  const chance = seededRandom(seed ^ 0xc1a5);
  const calendars = seededRandom(seed ^ 0xca1e);
  const violations = new Violations();
  const trace = createTrace(() => host.clock.now(), keep);
  const world = raise(host, {}, TIMERS_MS);
  const promises = new ClusterPromises(violations, trace, world);
  const start = host.clock.now();
  const pass = async (ms: number): Promise<void> => {
    for (let passed = 0; passed < ms && !violations.any; passed += LOOK_MS) {
      await host.advance(LOOK_MS);
      promises.look();
    }
  };
  for (const id of ['a', 'b', 'c']) void world.add(id).start();
  await pass(3_000);

  let n = 0;
  for (let round = 1 + Math.floor(chance() * 5); round > 0 && !violations.any; round--) {
    disturb(world, chance, trace, round);
    if (calendars() < JUMPS) {
      trace.note('the wall clock of the database jumps');
      world.skewCalendar(Math.round((calendars() - 0.5) * 240_000));
    }
    n += 1;
    for (const node of world.nodes) if (node.state === 'alive') count(node, n, promises);
    await pass(500 + chance() * 4_000);
    promises.balanced();
    if (chance() < 0.5) for (const node of world.nodes) if (node.state === 'frozen') node.thaw();
  }
  trace.note('all faults have ended');
  world.repair();
  for (const node of world.nodes) if (node.state === 'frozen') node.thaw();
  const healed = host.clock.now();
  do await pass(500);
  while (!violations.any && promises.shared() !== null && host.clock.now() - healed < TIMEOUT_MS);
  if (!violations.any) {
    const unshared = promises.shared();
    if (unshared !== null) violations.add(unshared);
    await readAll(world, host, promises, violations);
    promises.balanced();
  }
  for (const node of world.nodes) node.kill();
  await host.settle();
  return {
    hash: trace.hash,
    steps: trace.length,
    virtualMs: host.clock.now() - start,
    violations: violations.list,
    recent: trace.recent,
  };
};

function disturb(world: Cluster, chance: () => number, trace: Trace, round: number): void {
  const alive = world.nodes.filter(({ state }) => state === 'alive');
  const others = alive.slice(1);
  const victim = others[Math.floor(chance() * others.length)];
  const dice = chance();
  if (dice < 0.2 && alive.length > 2) {
    trace.note(`${victim?.id ?? ''} dies`);
    victim?.kill();
  } else if (dice < 0.5) {
    trace.note(`${victim?.id ?? ''} freezes`);
    victim?.freeze();
  } else if (dice < 0.65 && victim !== undefined) {
    trace.note(`${victim.id} is cut off from a`);
    world.part('a', victim.id);
  } else if (dice < 0.8) {
    trace.note(`n${round} joins`);
    void world.add(`n${round}`).start();
  } else if (dice < 0.9 && alive.length > 2 && victim !== undefined) {
    trace.note(`${victim.id} leaves`);
    void victim.stop();
  } else world.repair();
}

/** Each node increments every counter and sends it a number. */
function count({ id: sender, cluster }: Cluster['nodes'][number], n: number, promises: ClusterPromises): void {
  for (const counter of COUNTERS) {
    cluster.tell('counter', counter, 'note', { sender, n });
    void cluster
      .ask('counter', counter, 'add', { sender, n }, 3_000)
      .then((answer) => (answer as Counted).count > 0 && promises.answered(counter, sender, n))
      .catch(() => undefined);
  }
}

async function readAll(world: Cluster, host: VirtualHost, promises: ClusterPromises, violations: Violations): Promise<void> {
  const reader = world.nodes.find(({ state }) => state === 'alive');
  const unread = new Set(COUNTERS);
  const started = host.clock.now();
  while (unread.size > 0 && host.clock.now() - started < TIMEOUT_MS) {
    for (const counter of unread) {
      const due = promises.due(counter);
      void reader?.cluster
        .ask('counter', counter, 'read', undefined, 900)
        .then((state) => unread.delete(counter) && promises.kept(counter, state as CounterState, due))
        .catch(() => undefined);
    }
    await host.advance(1_000);
  }
  for (const counter of unread) violations.add(`${counter} does not answer after all faults have ended`);
}
