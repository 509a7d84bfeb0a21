import { describe, expect, it } from 'vitest';

import { defineActor } from '#runtime/actor/actor.ts';
import { pause } from '#runtime/actor/pause.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { ActorRef } from '#runtime/actor/ref.ts';
import { partitionOfEntity } from '#runtime/cluster/assignment.ts';
import { type VirtualHost } from '#runtime/simulation/virtual-host.ts';
import { WORLD_PARTITIONS, type World, type WorldNode } from '#tests/support/cluster-world.ts';
import { ReportProtocol } from '#tests/support/counter-entity.ts';

import { countAll, COUNTERS, nodeOf, play, shares } from './cluster-scene.ts';

describe('a cluster', () => {
  it('distributes its partitions among the nodes, and rebalances when one joins', async () => {
    await play(['a'], async (world, host) => {
      expect(shares(world)).toEqual({ a: WORLD_PARTITIONS });
      await world.join('b', 3_000);
      const two = shares(world);
      expect(Math.min(two['a'] ?? 0, two['b'] ?? 0)).toBeGreaterThan(5);
      const third = world.add('c').start();
      await host.advance(3_000);
      await third;
      const three = shares(world);
      for (const id of ['a', 'b']) expect(three[id]).toBeLessThanOrEqual(two[id] ?? 0);
      expect(three['c']).toBeGreaterThan(0);
    });
  });

  it('reaches an entity from every node, with one incarnation at a time', async () => {
    await play(['a', 'b', 'c'], async (world, host) => {
      for (const [n, node] of world.nodes.entries()) await countAll(node, host, n + 1, 5_000);
      const counts = new Map<string, number>();
      for (const { taken, id } of world.writes) if (taken) counts.set(id, (counts.get(id) ?? 0) + 1);
      expect([...counts.values()]).toEqual(COUNTERS.map(() => 3));
      expect(new Set(world.writes.map(({ node }) => node)).size).toBe(3);
    });
  });

  it('recovers within 0.3 s when a node leaves, 1.5 s when its process dies, 3 s when it freezes', async () => {
    await play(['a', 'b', 'c', 'd'], async (world, host) => {
      const a = nodeOf(world, 'a');
      await countAll(a, host, 1, 5_000);
      const stopped = nodeOf(world, 'd').stop();
      expect(Math.max(...(await countAll(a, host, 2, 5_000)).values())).toBeLessThanOrEqual(300);
      await host.advance(1_000);
      await stopped;
      nodeOf(world, 'c').kill();
      expect(Math.max(...(await countAll(a, host, 3, 5_000)).values())).toBeLessThanOrEqual(1_500);
      await world.join('e', 3_000);
      nodeOf(world, 'b').freeze();
      expect(Math.max(...(await countAll(a, host, 4, 9_000)).values())).toBeLessThanOrEqual(3_000);
      expect(Object.keys(shares(world))).toHaveLength(5);
    });
  });

  it('waits for the lease to expire when a single node cannot tell which side is cut off', async () => {
    await play(['a', 'b'], async (world, host) => {
      const a = nodeOf(world, 'a');
      await countAll(a, host, 1, 5_000);
      nodeOf(world, 'b').freeze();
      const took = Math.max(...(await countAll(a, host, 2, 9_000)).values());
      expect(took).toBeGreaterThan(2_000);
      expect(took).toBeLessThanOrEqual(7_000);
    });
  });

  it('does not wait longer if the database clock was just set back', async () => {
    await play(['a', 'b'], async (world, host) => {
      const a = nodeOf(world, 'a');
      await countAll(a, host, 1, 5_000);
      nodeOf(world, 'b').freeze();
      world.skewCalendar(-60_000);
      expect(Math.max(...(await countAll(a, host, 2, 70_000)).values())).toBeLessThanOrEqual(8_000);
      expect(shares(world)['a']).toBe(WORLD_PARTITIONS);
    });
  });

  it('detects at once the death of a process that restarted between two polls', async () => {
    const times = { pollMs: 5_000, rejoinMs: 1 };
    await play(
      ['a', 'b'],
      async (world, host) => {
        const [a, b] = [nodeOf(world, 'a'), nodeOf(world, 'b')];
        await host.advance(times.pollMs);
        const first = (await world.database.store.nodes()).find(({ id }) => id === 'b');
        if (first !== undefined) await world.database.store.expire(first);
        await host.advance(2 * times.pollMs);
        expect(shares(world)['b']).toBeGreaterThan(0);
        b.kill();
        expect(Math.max(...(await countAll(a, host, 1, 9_000)).values())).toBeLessThanOrEqual(1_500);
      },
      { times },
    );
  });

  it('takes over quickly from nodes that died before any node had reached them', async () => {
    await play(['a', 'b'], async (world, host) => {
      for (const id of ['a', 'b']) nodeOf(world, id).kill();
      const e = world.add('e');
      const started = e.start();
      expect(Math.max(...(await countAll(e, host, 1, 9_000)).values())).toBeLessThanOrEqual(4_500);
      await started;
    });
  });

  it('does not declare a node dead only because others cannot reach it', async () => {
    await play(['a', 'b'], async (world) => {
      const { store } = world.database;
      const join = store.join.bind(store);
      store.join = (node, ttlMs) => join(node.id === 'c' ? { ...node, address: 'nowhere' } : node, ttlMs);
      await world.join('c', 30_000);
      expect((await store.nodes()).map(({ id, incarnation }) => [id, incarnation])).toEqual(['a', 'b', 'c'].map((id) => [id, 1]));
      expect(shares(world)['c']).toBe(0);
      expect(nodeOf(world, 'c').cluster.standby).toContain('a cannot reach it at nowhere: the connection fails');
    });
  });

  it('refuses the stale writes of a thawed node, and lets the node rejoin', async () => {
    await play(['a', 'b', 'c'], async (world, host) => {
      const [a, b] = [nodeOf(world, 'a'), nodeOf(world, 'b')];
      await countAll(a, host, 1, 5_000);
      // Requests that are in flight to b when it freezes.
      const pending = COUNTERS.map((id) => b.cluster.ask('counter', id, 'add', { sender: 'late', n: 1 }, 60_000).catch(() => null));
      await host.advance(1);
      b.freeze();
      await countAll(a, host, 2, 9_000);
      await host.advance(10_000);
      b.thaw();
      await host.advance(10_000);
      await Promise.race([Promise.all(pending), host.advance(70_000)]);
      shares(world);
      expect(b.cluster.owned.size).toBeGreaterThan(0);
      expectFenced(world);
    });
  });

  it('is notified once that a node has lost its partitions', async () => {
    await play(['a', 'b'], async (world, host) => {
      const [a, b] = [nodeOf(world, 'a'), nodeOf(world, 'b')];
      const current = (await world.database.store.nodes()).find(({ id }) => id === 'b');
      if (current !== undefined) await world.database.store.expire(current);
      while (b.cluster.isHeld) await host.advance(10);
      for (const id of COUNTERS) a.cluster.tell('counter', id, 'note', { sender: 'a', n: 1 });
      await host.advance(10_000);
      expect(world.notes.map(({ id }) => id).sort()).toEqual(COUNTERS.toSorted());
      expect(b.cluster.counts().returned).toBeLessThanOrEqual(COUNTERS.length);
    });
  });

  it('replies to a node that has just joined, before the others have polled the membership', async () => {
    await play(['a', 'b'], async (world, host) => {
      const { store } = world.database;
      const partitions = store.partitions.bind(store);
      store.partitions = async () => {
        await pause(host, 100);
        return partitions();
      };
      const c = world.add('c');
      const started = c.start();
      const answers = Promise.allSettled(COUNTERS.map((id) => c.cluster.ask('counter', id, 'peek', undefined, 5_000)));
      await host.advance(6_000);
      await started;
      expect((await answers).filter(({ status }) => status === 'rejected')).toEqual([]);
    });
  });

  it('fails only the request whose reply cannot be decoded, such as one from a newer node', async () => {
    await play(['a', 'b'], async (world, host) => {
      const NewerProtocol = protocol('newer', { nothing: tell() });
      const GuideProtocol = protocol('guide', { lead: ask<void, ActorRef>(), wait: ask<void, string>() });
      const [a, b] = [nodeOf(world, 'a'), nodeOf(world, 'b')];
      const newer = b.system.spawn({
        id: 'newer',
        restart: 'temporary',
        actor: defineActor({ protocol: NewerProtocol, start: () => ({ nothing: () => undefined }) }),
      });
      b.cluster.actors.publish('newer', newer, NewerProtocol);
      const guide = b.system.spawn({
        id: 'guide',
        restart: 'temporary',
        actor: defineActor({
          protocol: GuideProtocol,
          start: (context) => ({
            lead: () => newer,
            wait: () => context.answerLater<string>((reply) => void context.after(100, () => reply.resolve('there'))),
          }),
        }),
      });
      b.cluster.actors.publish('guide', guide, GuideProtocol);
      const remote = a.cluster.actors.on('b', 'guide', GuideProtocol);
      const answers = Promise.allSettled([remote.wait(undefined, { timeoutMs: 1_000 }), remote.lead(undefined, { timeoutMs: 1_000 })]);
      await host.advance(1_000);
      expect(await answers).toMatchObject([
        { status: 'fulfilled', value: 'there' },
        { status: 'rejected', reason: { message: expect.stringContaining("'newer'") } },
      ]);
    });
  });

  it('learns that a remote actor has stopped, even if the session with the notification broke', async () => {
    await play(['a', 'b'], async (world, host) => {
      const [a, b] = [nodeOf(world, 'a'), nodeOf(world, 'b')];
      const reader = b.system.spawn({
        id: 'reader',
        restart: 'temporary',
        actor: defineActor({ protocol: ReportProtocol, start: () => ({ counted: () => undefined }) }),
      });
      b.cluster.actors.publish('reader', reader, ReportProtocol);
      const remote = a.cluster.actors.on('b', 'reader', ReportProtocol);
      await host.advance(100);
      // A message that node a cannot decode ends its session, and the messages after it are lost.
      const there = COUNTERS.find((id) => a.cluster.owned.has(partitionOfEntity(id, WORLD_PARTITIONS))) ?? '';
      b.cluster.tell('counter', there, 'x'.repeat(101), null);
      const stopped = b.system.stop(reader);
      await host.advance(5_000);
      await stopped;
      expect(remote.counted({ id: 'one', count: 1 })).toBe('closed');
    });
  });

  it('keeps the order of each sender while partitions move', async () => {
    await play(['a', 'b'], async (world, host) => {
      const senders = world.nodes.slice();
      let n = 0;
      const send = (): void => {
        n += 1;
        for (const { cluster, id: sender } of senders)
          for (const id of COUNTERS.slice(0, 10)) cluster.tell('counter', id, 'note', { sender, n });
      };
      for (let i = 0; i < 50; i++) {
        send();
        await host.advance(2);
      }
      const started = world.add('c').start();
      for (let i = 0; i < 400; i++) {
        send();
        await host.advance(5);
      }
      await started;
      await host.advance(3_000);
      const stopped = nodeOf(world, 'c').stop();
      for (let i = 0; i < 100; i++) {
        send();
        await host.advance(5);
      }
      await host.advance(3_000);
      await stopped;
      const events = world.notes;
      expect(events).toHaveLength(n * 20);
      expect(events.some(({ node }) => node === 'c')).toBe(true);
      // On any owner, no incarnation of an entity receives a number before those sent earlier.
      for (const { id: sender } of senders) {
        for (const id of COUNTERS.slice(0, 10)) {
          const numbers = events.filter((note) => note.id === id && note.sender === sender).map((note) => note.n);
          expect(numbers).toEqual(Array.from({ length: n }, (_, at) => at + 1));
        }
      }
      expect(world.nodes.flatMap(({ deadLetters }) => deadLetters)).toEqual([]);
    });
  });

  it('fires each durable timer once, even if its node dies first', async () => {
    await play(['a', 'b', 'c'], async (world, host) => {
      const a = nodeOf(world, 'a');
      const set = Promise.all(COUNTERS.map((id) => a.cluster.ask('counter', id, 'remind', { inMs: 3_000 }, 5_000)));
      await host.advance(500);
      const versions = await set;
      nodeOf(world, 'b').kill();
      await host.advance(8_000);
      const read = Promise.all(COUNTERS.map((id) => a.cluster.ask('counter', id, 'read', undefined, 5_000)));
      await host.advance(500);
      expect(await read).toEqual(versions.map((timer) => ({ count: 1, last: { timer } })));
    });
  });
});

describe('a node that leaves', () => {
  it('loses no accepted message, in mailboxes or on closing links', async () => {
    await play(['a', 'b'], async (world, host) => {
      const [a, b] = [nodeOf(world, 'a'), nodeOf(world, 'b')];
      const stopped = b.stop();
      const ids = Array.from({ length: 200 }, (_, n) => `late-${n}`);
      // Each wakes an entity on either node, which takes a few ms.
      for (const id of ids) {
        expect(a.cluster.tell('counter', id, 'note', { sender: 'a', n: 1 })).toBe('accepted');
        await host.advance(0.25);
      }
      await host.advance(5_000);
      await stopped;
      expect(world.notes.map(({ id }) => id).sort()).toEqual(ids.toSorted());
      expect(new Set(world.notes.map(({ node }) => node)).size).toBe(2);
      expect([a.deadLetters, b.deadLetters, b.system.deadLetters().recent]).toEqual([[], [], []]);
    });
  });

  it('loses no outgoing message while other nodes take over', async () => {
    await play(['a', 'b'], async (world, host) => {
      const [b, { store }] = [nodeOf(world, 'b'), world.database];
      const takeOver = store.takeOver.bind(store);
      store.takeOver = async (...wanted) => {
        await pause(host, 1_000);
        return takeOver(...wanted);
      };
      const stopped = b.stop();
      for (const id of COUNTERS) {
        expect(b.cluster.tell('counter', id, 'note', { sender: 'b', n: 1 })).toBe('accepted');
        await host.advance(0.25);
      }
      await host.advance(10_000);
      await stopped;
      expect(world.notes.map(({ id }) => id).sort()).toEqual(COUNTERS.toSorted());
    });
  });

  /** Resolves when the node has left permanently. */
  async function expectGone({ database }: World, host: VirtualHost, { id, cluster }: WorldNode, stopped: Promise<void>): Promise<void> {
    await host.advance(10_000);
    await stopped;
    await host.advance(10_000);
    expect((await database.store.nodes()).map((node) => node.id)).not.toContain(id);
    expect(cluster.owned.size).toBe(0);
  }

  it('does not rejoin if it is declared dead meanwhile', async () => {
    await play(['a', 'b'], async (world, host) => {
      const [b, { store }] = [nodeOf(world, 'b'), world.database];
      const drain = store.drain.bind(store);
      store.drain = async (current) => {
        await store.expire(current);
        while (b.cluster.isHeld) await pause(host, 100);
        await drain(current);
      };
      await expectGone(world, host, b, b.cluster.stop());
    });
  });

  it('does not become a member if it was rejoining at that moment', async () => {
    await play(['a', 'b'], async (world, host) => {
      const [b, { store }] = [nodeOf(world, 'b'), world.database];
      const join = store.join.bind(store);
      const joining: string[] = [];
      store.join = async (node, ttlMs) => {
        joining.push(node.id);
        await pause(host, 1_000);
        return join(node, ttlMs);
      };
      for (const current of await store.nodes()) if (current.id === 'b') await store.expire(current);
      while (joining.length === 0) await host.advance(100);
      await expectGone(world, host, b, b.cluster.stop());
    });
  });
});

describe('a node whose actors are dead', () => {
  /** Until it is cancelled. */
  function failing({ hosts }: WorldNode): () => void {
    const deactivate = (): Promise<void> => Promise.reject(new Error('the actors are dead'));
    const found = [...hosts];
    for (const [kind, entityHost] of found) hosts.set(kind, { ...entityHost, deactivate });
    return () => found.forEach(([kind, entityHost]) => hosts.set(kind, entityHost));
  }

  it('closes its links when it gives up', async () => {
    await play(['a', 'b'], async (world, host) => {
      const [b, { store }] = [nodeOf(world, 'b'), world.database];
      const repair = failing(b);
      const drain = store.drain.bind(store);
      store.drain = () => Promise.reject(new Error('the database is offline'));
      const asked = COUNTERS.map((id) => b.cluster.ask('counter', id, 'peek', undefined, 60_000).catch((error: unknown) => error));
      const stopped = b.cluster.stop().catch((error: unknown) => error);
      await host.advance(2_000);
      expect(await stopped).toMatchObject({ message: 'the actors are dead' });
      expect(b.cluster.peers).toEqual([]);
      await Promise.all(asked);
      repair();
      store.drain = drain;
    });
  });

  it('still rejoins after it was declared dead', async () => {
    await play(['a', 'b'], async (world, host) => {
      const b = nodeOf(world, 'b');
      const repair = failing(b);
      for (const current of await world.database.store.nodes()) if (current.id === 'b') await world.database.store.expire(current);
      await host.advance(2_500);
      repair();
      await host.advance(5_000);
      expect(shares(world)['b']).toBeGreaterThan(0);
    });
  });
});

describe('under random faults', () => {
  it.each([1, 2, 3, 4, 5, 6, 7, 8])('no write of a lower epoch is accepted after one of a higher (seed %i)', async (seed) => {
    await play(
      ['a', 'b', 'c'],
      async (world, host) => {
        let n = 0;
        for (let round = 0; round < 12; round++) {
          const alive = world.nodes.filter(({ state }) => state === 'alive');
          const others = alive.slice(1);
          const victim = others[Math.floor(host.random() * others.length)];
          const dice = host.random();
          if (dice < 0.2 && alive.length > 2) victim?.kill();
          else if (dice < 0.5) victim?.freeze();
          else if (dice < 0.65 && victim !== undefined) world.part('a', victim.id);
          else if (dice < 0.8) void world.add(`n${round}`).start();
          else world.repair();
          n += 1;
          for (const { cluster, id: sender } of alive) {
            for (const id of COUNTERS) void cluster.ask('counter', id, 'add', { sender, n }, 3_000).catch(() => null);
          }
          await host.advance(500 + host.random() * 6_000);
          if (host.random() < 0.5) for (const node of world.nodes) if (node.state === 'frozen') node.thaw();
        }
        world.repair();
        for (const node of world.nodes) if (node.state === 'frozen') node.thaw();
        await host.advance(20_000);
        shares(world);
        await countAll(nodeOf(world, 'a'), host, 1_000, 5_000);
        expectFenced(world);
      },
      { seed },
    );
  });
});

function expectFenced({ writes }: World): void {
  const highest = new Map<string, number>();
  for (const { id, epoch, taken } of writes) {
    const before = highest.get(id) ?? 0;
    if (taken) expect(epoch).toBeGreaterThanOrEqual(before);
    if (taken) highest.set(id, epoch);
  }
  expect(highest.size).toBeGreaterThan(0);
}
