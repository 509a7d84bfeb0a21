import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { inspect } from 'node:util';

import { Redis } from 'ioredis';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';

import type { PresenceEntry, PresenceRenewal } from '#runtime/presence/presence.ts';
import { connectRedis } from '#runtime/presence/redis-connection.ts';
import { openRedisPresence, type RedisPresenceOptions } from '#runtime/presence/redis-presence.ts';
import { SERVER_TIME } from '#runtime/presence/redis-scripts.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { startProxy, type Proxy } from '#tests/support/proxy.ts';
import { startRedis, type RedisServer } from '#tests/support/redis-server.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { presenceContract, type PresenceUnderTest } from './presence.contract.ts';

const POLL_MS = 50;
/** The key that the scripts read instead of the server's clock. */
const CLOCK = 'test:now';
const START = 1_767_225_600_000;

let server: RedisServer;
let admin: Redis;
beforeAll(async () => {
  server = await startRedis();
  admin = new Redis(server.url);
});
afterAll(async () => {
  admin.disconnect();
  await server.end();
});

interface Coordinator extends PresenceUnderTest {
  readonly host: ReturnType<typeof virtualHost>;
  readonly client: Redis;
  readonly due: PresenceEntry[];
  readonly logged: string[];
  /** Waits until every pending command has its reply, and the reply has been handled. */
  settle(): Promise<void>;
}

/** Creates a coordinator with a virtual clock on a real server, whose clock the tests also control. */
async function makeCoordinator(
  options: Partial<RedisPresenceOptions> & { url?: string; known?: () => Promise<readonly PresenceRenewal[]> } = {},
  listen = true,
): Promise<Coordinator> {
  const host = virtualHost(1);
  const client = await connectRedis(options.url ?? server.url);
  const due: PresenceEntry[] = [];
  const logged: string[] = [];
  const record = (fields: object, text: string): void => void logged.push(`${text} ${JSON.stringify(fields)}`);
  await admin.setnx(CLOCK, START);
  const presence = await openRedisPresence({
    client,
    host,
    log: { info: record, warn: record, error: record },
    coordinator: options.coordinator ?? 'c1',
    randomId: () => crypto.randomUUID(),
    known: async () => [],
    pollMs: POLL_MS,
    time: `tonumber(redis.call('GET', '${CLOCK}'))`,
    ...options,
  });
  if (listen) presence.onDue((batch) => due.push(...batch));
  const settle = async (): Promise<void> => {
    for (let i = 0; i < 3; i++) {
      // Replies arrive in request order. A lost connection has none pending.
      await client.ping().catch(() => undefined);
      await yieldToEventLoop();
      await host.settle();
    }
  };
  return {
    presence,
    host,
    client,
    due,
    logged,
    toleranceMs: 2 * POLL_MS,
    settle,
    async advance(ms) {
      const end = host.clock.now() + ms;
      await settle();
      while (host.clock.now() < end) {
        // Jump to the next due entry, because an hour would otherwise take seventy thousand polls.
        const [, first] = await admin.zrange('{corpgrid:presence}:due', '0', '0', 'WITHSCORES');
        const ahead = first === undefined ? ms : Number(first) - Number(await admin.get(CLOCK));
        const step = Math.min(Math.max(ahead, POLL_MS), end - host.clock.now());
        // The last poll may be answered at any time, so the server's clock must not run ahead of it.
        await host.advance(Math.max(0, step - POLL_MS));
        await settle();
        await admin.incrby(CLOCK, step);
        await host.advance(Math.min(step, POLL_MS));
        await settle();
      }
    },
    checkLeaks: async () => {
      expect(host.pendingTimers).toBe(0);
      // A client that was waiting to reconnect stays in that state, without a timer.
      await waitUntil('the connection is closed', () => ['end', 'reconnecting'].includes(client.status));
    },
  };
}

describe('on a real Redis', () => {
  beforeEach(() => admin.flushall());

  presenceContract('Redis', async () => {
    const { due: _, ...test } = await makeCoordinator({}, false);
    return test;
  });
});

describe('several coordinators', () => {
  beforeEach(() => admin.flushall());

  /** They share the server's clock, so time advances for all of them together. */
  async function pass(coordinators: readonly Coordinator[], ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= POLL_MS) {
      const step = Math.min(left, POLL_MS);
      await admin.incrby(CLOCK, step);
      for (const each of coordinators) {
        await each.host.advance(step);
        await each.settle();
      }
    }
  }

  async function pair(options: Partial<RedisPresenceOptions> = {}): Promise<[Coordinator, Coordinator]> {
    const made: Coordinator[] = [];
    for (const coordinator of ['c1', 'c2']) made.push(await makeCoordinator({ ...options, coordinator }));
    onTestFinished(async () => {
      for (const each of made) {
        each.presence.close();
        await each.checkLeaks();
      }
    });
    return made as [Coordinator, Coordinator];
  }

  it('deliver each entry once, to the coordinator that set it', async () => {
    const both = await pair();
    const [one, two] = both;
    await pass(both, 6_000);
    for (let i = 0; i < 1_200; i++) await (i % 2 === 0 ? one : two).presence.set(`d${i}`, 't', 1_000 + (i % 7) * 100);
    await pass(both, 5_000);
    expect(one.due).toHaveLength(600);
    expect(two.due).toHaveLength(600);
    expect(one.due.every(({ id }) => Number(id.slice(1)) % 2 === 0)).toBe(true);
    expect(new Set([...one.due, ...two.due].map(({ id }) => id)).size).toBe(1_200);
    expect(await admin.keys('{corpgrid:presence}:*')).toEqual(['{corpgrid:presence}:grid']);
  });

  it('take over the entries of a dead coordinator after a delay', async () => {
    const both = await pair();
    const [one, two] = both;
    await pass(both, 6_000);
    await one.presence.set('a', 't', 1_000);
    await pass([two], 1_900);
    expect(two.due).toEqual([]);
    await pass([two], 200);
    expect(two.due).toEqual([{ id: 'a', token: 't' }]);
    await pass([one], 1_000);
    expect(one.due).toEqual([]);
  });

  it('accept only the latest token of an entry, whichever coordinator set it', async () => {
    const both = await pair();
    const [one, two] = both;
    await one.presence.set('a', 'old', 1_000);
    await two.presence.set('a', 'new', 2_000);
    expect(await one.presence.remove('a', 'old')).toBe(false);
    await pass(both, 2_100);
    expect([one.due, two.due]).toEqual([[], [{ id: 'a', token: 'new' }]]);
  });

  it('lose nothing when one dies just after taking its due entries', async () => {
    const both = await pair({ holdMs: 3_000 });
    const [one, two] = both;
    await pass(both, 6_000);
    await one.presence.set('a', 't', 1_000);
    await one.host.advance(1_000 - POLL_MS);
    await one.settle();
    await admin.incrby(CLOCK, 1_000);
    // The client takes the entry, and disconnects before it can confirm.
    const client = one.client as unknown as { presence_take(...args: unknown[]): Promise<unknown> };
    const take = client.presence_take.bind(client);
    client.presence_take = async (...args) => {
      const answer = await take(...args);
      one.client.disconnect();
      return answer;
    };
    await one.host.advance(POLL_MS);
    await waitUntil('it is dead', () => one.client.status === 'end');
    expect(one.due).toHaveLength(1);
    await pass([two], 2_900);
    expect(two.due).toEqual([]);
    await pass([two], 200);
    expect(two.due).toEqual([{ id: 'a', token: 't' }]);
  });
});

describe('when Redis fails', () => {
  let redis: RedisServer;
  let proxy: Proxy;
  let direct: Redis;
  let test: Coordinator;
  let known: PresenceRenewal[];
  /** Runs while the database is being queried. */
  let meanwhile: () => Promise<void>;

  beforeEach(async () => {
    redis = await startRedis();
    proxy = await startProxy(redis.url);
    direct = new Redis(redis.url);
    direct.on('error', () => undefined);
    known = [];
    meanwhile = async () => undefined;
    test = await makeCoordinator({
      url: proxy.url.replace('http', 'redis'),
      known: () => meanwhile().then(() => known),
      time: SERVER_TIME,
    });
    return async () => {
      test.presence.close();
      await test.checkLeaks();
      direct.disconnect();
      await proxy.close();
      await redis.end();
    };
  });

  /** Polls until the condition holds. Redis uses real time here, and the coordinator virtual time. */
  async function until(what: string, check: () => boolean | Promise<boolean>): Promise<void> {
    await waitUntil(what, async () => {
      await test.host.advance(POLL_MS);
      await yieldToEventLoop();
      return check();
    });
  }

  const stored = (id: string): Promise<string | null> => direct.zscore('{corpgrid:presence}:due', id);

  it("delivers entries by the server's own clock", async () => {
    await test.presence.set('a', 't', 200);
    expect(test.due).toEqual([]);
    await until('it is due', () => test.due.length > 0);
    expect(test.due).toEqual([{ id: 'a', token: 't' }]);
  });

  it('restores all entries with their full time to live after a flush', async () => {
    for (let i = 0; i < 1_100; i++) await test.presence.set(`d${i}`, 't', 60_000);
    known = [
      { id: 'd5', token: 'of the database, older', ttlMs: 30_000 },
      { id: 'orphan', token: '7', ttlMs: 30_000 },
    ];
    await direct.flushall();
    await until('all are back', async () => (await direct.zcard('{corpgrid:presence}:due')) === 1_101);
    expect(Number(await stored('orphan')) - Date.now()).toBeGreaterThan(20_000);
    expect(await direct.hget('{corpgrid:presence}:token', 'd5')).toBe('t');
    await until('presence is in sync', () => test.logged.some((line) => line.startsWith('presence is in sync')));
    expect(await test.presence.remove('d1099', 't')).toBe(true);
    expect(test.due).toEqual([]);
  });

  it('restores all entries after Redis was killed and came back empty', async () => {
    await test.presence.set('a', 't', 60_000);
    await test.presence.set('gone', 't', 60_000);
    await redis.kill();
    await until('it is noticed', () => test.client.status !== 'ready');
    // Calls neither fail nor wait during the outage.
    await test.presence.set('b', 't', 60_000);
    expect(await test.presence.remove('gone', 't')).toBe(true);
    await redis.restart();
    await until('all are back', async () => (await direct.zcard('{corpgrid:presence}:due').catch(() => 0)) === 2);
    expect(await stored('gone')).toBeNull();
    expect(test.due).toEqual([]);
  });

  it('expires no entry for the time during which the connection was cut', async () => {
    await test.presence.set('a', 't', 300);
    await test.presence.set('ended', 't', 60_000);
    proxy.cut();
    await until('it is noticed', () => test.client.status !== 'ready');
    await test.presence.remove('ended', 't');
    await waitUntil('it would be due', async () => Number(await stored('a')) < Date.now());
    proxy.repair();
    await until('presence is in sync again', () => test.logged.filter((line) => line.startsWith('presence is in sync')).length === 1);
    expect(await stored('ended')).toBeNull();
    await until('it is due after a whole time to live', () => test.due.length > 0);
    expect(test.due).toEqual([{ id: 'a', token: 't' }]);
  });

  it('decides from memory, with an extra grace period, while Redis stays unavailable', async () => {
    await test.presence.set('silent', 't', 1_000);
    await test.presence.set('beating', 't', 1_000);
    await redis.kill();
    await until('it is noticed', () => test.client.status !== 'ready');
    for (let i = 0; i < 5; i++) {
      await test.host.advance(900);
      await test.presence.set('beating', 't', 1_000);
    }
    expect(test.due).toEqual([]);
    for (let i = 0; i < 3; i++) {
      await test.host.advance(900);
      await test.presence.set('beating', 't', 1_000);
    }
    expect(test.due).toEqual([{ id: 'silent', token: 't' }]);
  });

  it('expires the newer session during an outage, and not the one whose renewal was in flight when it was replaced', async () => {
    const old = ['again', 'gone'].map((id) => ({ id, token: 'old', ttlMs: 1_000 }));
    for (const { id, token, ttlMs } of old) await test.presence.set(id, token, ttlMs);
    const renewed = old.map(({ id, token, ttlMs }) => test.presence.set(id, token, ttlMs));
    await Promise.all([test.presence.set('again', 'new', 1_000), test.presence.remove('gone', 'old')]);
    await Promise.all(renewed);
    await redis.kill();
    await until('it is noticed', () => test.client.status !== 'ready');
    await test.host.advance(7_000);
    expect(test.due).toEqual([{ id: 'again', token: 'new' }]);
  });

  it('decides from memory while Redis is read-only, and logs that once', async () => {
    const refusals = (): number => test.logged.filter((line) => line.startsWith('presence is out of sync')).length;
    await test.presence.set('silent', 't', 1_000);
    // A replica that has not been promoted yet.
    await direct.replicaof('127.0.0.1', 1);
    for (let i = 0; i < 8; i++) {
      await test.host.advance(900);
      await test.settle();
      await test.presence.set('beating', 't', 1_000);
    }
    expect([test.due, refusals()]).toEqual([[{ id: 'silent', token: 't' }], 1]);
    await direct.replicaof('NO', 'ONE');
    await until('presence is in sync again', () => test.logged.some((line) => line.startsWith('presence is in sync')));
    expect([await stored('silent'), await stored('beating')]).toEqual([null, expect.any(String)]);
  });

  it('restores from the database what an older snapshot lacks', async () => {
    await direct.save();
    known = [{ id: 'orphan', token: '7', ttlMs: 30_000 }];
    await redis.kill();
    await until('it is noticed', () => test.client.status !== 'ready');
    await redis.restart();
    await until('the orphan is known', async () => (await stored('orphan').catch(() => null)) !== null);
  });

  it('restarts the synchronization if Redis is lost again during the database query', async () => {
    await direct.save();
    await test.presence.set('a', 't', 60_000);
    let again: Promise<void> | undefined;
    async function restart(): Promise<void> {
      await redis.kill();
      await waitUntil('it is noticed', () => test.client.status !== 'ready');
      await redis.restart();
      await waitUntil('it is present again', () => test.client.status === 'ready');
    }
    meanwhile = () => (again ??= restart());
    await restart();
    await until('presence is in sync', () => test.logged.some((line) => line.startsWith('presence is in sync')));
    expect(await stored('a')).not.toBeNull();
  });

  it('does not wait for a Redis that has stopped responding', async () => {
    await test.presence.set('a', 't', 60_000);
    redis.freeze();
    await test.presence.set('a', 't', 60_000);
    redis.thaw();
    await until('presence is in sync again', () => test.logged.some((line) => line.startsWith('presence is in sync')));
    expect(await test.presence.remove('a', 't')).toBe(true);
  });

  it('queries the database again after it failed', async () => {
    let calls = 0;
    const asked = await makeCoordinator({
      url: redis.url,
      coordinator: 'c2',
      time: SERVER_TIME,
      known: async () => {
        calls += 1;
        if (calls === 2) throw new Error('the database is offline');
        return [{ id: 'orphan', token: '1', ttlMs: 30_000 }];
      },
    });
    await direct.flushall();
    await waitUntil('the orphan is known', async () => {
      await asked.host.advance(POLL_MS);
      await yieldToEventLoop();
      return (await stored('orphan')) !== null;
    });
    expect(calls).toBe(3);
    asked.presence.close();
    await asked.checkLeaks();
  });
});

describe('when the clock of the server is set forward', () => {
  it('leaves its own entries their remaining time', async () => {
    await admin.flushall();
    const test = await makeCoordinator();
    await test.presence.set('a', 't', 5_000);
    await admin.incrby(CLOCK, 3_600_000);
    await test.advance(4_800);
    expect(test.due).toEqual([]);
    await test.advance(300);
    expect(test.due).toEqual([{ id: 'a', token: 't' }]);
    test.presence.close();
    await test.checkLeaks();
  });
});

describe('when the process stalled', () => {
  it('restores its own entries before it polls', async () => {
    await admin.flushall();
    const test = await makeCoordinator();
    for (let i = 0; i < 50; i++) await test.presence.set(`d${i}`, 't', 5_000);
    await test.settle();
    await admin.incrby(CLOCK, 3_600_000);
    await test.host.freeze(3_600_000);
    await test.settle();
    expect(test.due).toEqual([]);
    await test.presence.set('d7', 't', 60_000);
    await test.advance(5_200);
    expect(test.due).toHaveLength(49);
    test.presence.close();
    await test.checkLeaks();
  });
});

describe('REDIS_URL', () => {
  const problem = async (url: string): Promise<unknown> =>
    connectRedis(url).then(
      (client) => client.disconnect(),
      (error: unknown) => error,
    );

  it.each([
    ['nonsense', 'is not a URL'],
    ['http://127.0.0.1:6379', 'only redis://'],
    ['redis:///0', 'names no host'],
    ['redis://h/name', 'number of a database'],
  ])('%s is refused before anything connects', async (url, why) => {
    expect(await problem(url)).toMatchObject({ code: 'BAD_CONFIGURATION', path: 'REDIS_URL', message: expect.stringContaining(why) });
  });

  it('reports what is wrong with the server, and never the password', async () => {
    const guarded = await startRedis({ password: 'right-secret' });
    onTestFinished(() => guarded.end());
    const at = `127.0.0.1:${guarded.port}`;
    const cases: [string, RegExp][] = [
      [`redis://:wrong-secret@${at}`, /password is wrong/],
      [`redis://nobody:wrong-secret@${at}`, /password is wrong/],
      [`redis://${at}`, /requires a password/],
      [`redis://:right-secret@${at}/4000`, /no database of this number/],
      ['redis://:wrong-secret@127.0.0.1:1', /Nothing listens there/],
    ];
    for (const [url, fix] of cases) {
      const error = (await problem(url)) as Error & { fix: string };
      expect(error).toMatchObject({ code: 'UNREACHABLE', path: 'REDIS_URL', fix: expect.stringMatching(fix) });
      expect(error.fix).toContain('REDIS_URL');
      expect(inspect(error, { depth: 9 })).not.toContain('secret');
    }
    expect(await problem(`redis://:right-secret@${at}`)).toBeUndefined();
  });
});
