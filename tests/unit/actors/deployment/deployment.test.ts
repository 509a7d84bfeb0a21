import { describe, expect, it } from 'vitest';

import { ASK, summaryOf } from '#actors/deployment/deployment-service.ts';
import { listSetAside, readEntity } from '#actors/deployment/deployment-views.ts';
import { MAX_TIMERS, STATE_PREVIEW_LENGTH } from '#contract/deployments/limits.ts';
import { ask, defineActor, type Entity, protocol, tell, type TimerDue } from '#sdk/actors.ts';
import { BY, hostedDeployment, SHOP } from '#tests/support/hosted-deployment.ts';

const SOON = { timeoutMs: 30_000 };
const Cart = protocol('cart', {
  add: ask<string>(),
  note: tell<unknown>(),
  read: ask<void, unknown[]>(),
  slow: ask<number>(),
  tellAndAsk: ask(),
  askAndFail: tell<unknown>(),
  forward: tell(),
  loop: tell(),
  hold: tell(),
  flood: tell<number>(),
  remind: ask<readonly [first: number, count: number, inMs: number]>(),
  timerDue: ask<TimerDue>(),
});

const carts = defineActor({
  protocol: Cart,
  start(context, entity: Entity<unknown[]>) {
    const items = entity.state ?? [];
    const other = entity.get(Cart, 'other');
    const add = (item: unknown): Promise<void> => (items.push(item), entity.save(items));
    const wait = (ms: number): void => context.answerLater<void>((later) => context.after(ms, () => later.resolve()));
    return {
      add,
      note: add,
      read: () => items,
      slow: wait,
      async tellAndAsk() {
        other.note('early');
        await other.read(undefined, SOON);
      },
      async askAndFail() {
        await other.add('asked', SOON);
        throw new Error('no');
      },
      forward: () => void other.askAndFail(new Map([['a', 1n]])),
      async loop() {
        await add('again');
        context.self.loop();
      },
      hold() {},
      flood(count) {
        for (let n = 0; n < count; n++) other.hold();
      },
      async remind([first, count, inMs]) {
        for (let n = first; n < first + count; n++) await entity.setTimer(`timer ${n}`, inMs);
      },
      timerDue() {},
    };
  },
});

const crashed = (text: string) => ({ error: { code: 'ENTITY_CRASHED', message: expect.stringContaining(text) } });

it('a key that was revoked in the database starts no turn and gets no stored outcome', async () => {
  const { call, deploy, service, run, store } = await hostedDeployment({ carts });
  await deploy();
  await store.createApiKey({ id: 'leaver', tenant: BY.tenant, name: 'leaver', role: 'submitter', createdAt: 1, revokedAt: null }, 'hash');
  const add = (key?: string) =>
    run(service.call(SHOP, { kind: 'cart', id: 'a' }, [{ message: 'add', payload: 'tea', key }], 30_000, 'leaver'));
  await add('stored');
  await store.revokeApiKey('leaver', 2);
  for (const key of ['stored', 'new', undefined]) await expect(add(key)).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
  expect(await call('a', 'read')).toEqual({ reply: ['tea'] });
});

it('starts no further worker for a wait that is shorter than a start', async () => {
  const { call, host, machine, workers, deploy, service, run } = await hostedDeployment({ carts });
  Object.assign(machine, { startMs: 40_000, shardMs: 3_000 });
  await deploy();
  await host.advance(88_000);
  const before = workers.size;
  const first = service.call(SHOP, { kind: 'cart', id: 'a' }, [{ message: 'read' }], 30_000);
  await host.advance(100);
  expect(await call('b', 'read')).toEqual({ reply: [] });
  await run(first);
  expect(workers.size).toBe(before);
});

it('starts a further worker when many short waits add up to a start', async () => {
  const { host, machine, workers, deploy, service, run } = await hostedDeployment({ carts });
  Object.assign(machine, { startMs: 40_000, shardMs: 3_000 });
  await deploy();
  await host.advance(88_000);
  const before = workers.size;
  const read = (id: string) => service.call(SHOP, { kind: 'cart', id }, [{ message: 'read' }], 30_000);
  const first = read('a');
  await host.advance(100);
  await run(Promise.all([first, ...Array.from({ length: 30 }, (_, n) => read(`b${n}`))]));
  expect(workers.size).toBe(before + 1);
});

describe('a turn', () => {
  it('does not commit a tell early when it asks the same entity', async () => {
    const { call } = await hostedDeployment({ carts });
    expect(await call('a', 'tellAndAsk')).toEqual(crashed("cannot ask cart/other 'read' after a tell"));
    expect(await call('other', 'read')).toEqual({ reply: [] });
  });

  it('does not apply its asks again when its message is retried', async () => {
    const { call, host, run, actor, views } = await hostedDeployment({ carts });
    await call('a', 'askAndFail');
    await host.advance(5_000);
    const [{ number } = { number: 0 }] = await listSetAside(views, SHOP, 0);
    await run(actor().resolve({ number, action: 'retry' }, ASK));
    expect(await listSetAside(views, SHOP, 0)).toEqual([]);
    await host.advance(60_000);
    expect(await listSetAside(views, SHOP, 0)).toMatchObject([{ number }]);
    expect(await call('other', 'read')).toEqual({ reply: ['asked'] });
  });

  it('ends at its time limit although the machine keeps reporting it as open', async () => {
    const { call, machine } = await hostedDeployment({ carts });
    const step = { tag: 't', turns: [], open: { requests: [], waits: true } };
    machine.answer = (report) => ({ ...report, steps: report.steps.map(() => step) });
    expect(await call('a', 'add', 'x')).toEqual(crashed('time limit of 5 s'));
  });

  it('waits for a full receiver, and its message is not set aside', async () => {
    const { call, send, host, run, actor, store, id } = await hostedDeployment({ carts });
    await call('a', 'add', 'stored');
    await send('other', Array.from({ length: 4 }, () => ({ message: 'slow', payload: 4_500 })), 1); // prettier-ignore
    await send('a', Array.from({ length: 10 }, () => ({ message: 'flood', payload: 1_000 }))); // prettier-ignore
    await host.advance(10_000);
    expect(await run(actor().status(undefined, ASK))).toMatchObject({ problem: 'cart/a cannot send: the mailbox of cart/other is full' });
    await call('a', 'read');
    expect(await store.findEntity(id, { kind: 'cart', id: 'a' })).toMatchObject({ turns: 12, crashes: 0 });
  });

  it('crashes if it leaves its entity with too many timers, but may replace one', async () => {
    const { call, host } = await hostedDeployment({ carts });
    expect([await call('a', 'remind', [0, MAX_TIMERS, 60_000]), await call('a', 'remind', [0, 1, 1_000])]).toEqual([{}, {}]);
    expect(await call('a', 'remind', [MAX_TIMERS, 1, 60_000])).toEqual(crashed('at most 1000 timers'));
    await host.advance(2_000);
    expect(await call('a', 'remind', [MAX_TIMERS, 1, 60_000])).toEqual({});
  });
});

describe('a deployment', () => {
  it.each([
    ['new', [['add', 'note']]],
    ['repeated', [['add'], ['add', 'note']]],
  ])('does not let a tell overtake a %s ask of its request in a restart', async (_, requests) => {
    const { call, send, restart } = await hostedDeployment({ carts });
    const callsOf = (messages: string[]) => messages.map((message) => ({ message, payload: message, key: message }));
    await send('a', [{ message: 'slow', payload: 3_000 }], 1);
    for (const messages of requests) await send('a', callsOf(messages), 100);
    await restart();
    expect(await send('a', callsOf(['add', 'note']))).toEqual({ outcomes: [{}, {}] });
    expect(await call('a', 'read')).toEqual({ reply: ['add', 'note'] });
  });

  it('deletes an entity that keeps telling itself', async () => {
    const { call, host, run, actor } = await hostedDeployment({ carts });
    await call('a', 'loop');
    await host.advance(200);
    await run(actor().removeEntity({ kind: 'cart', id: 'a' }, ASK));
    expect(await call('a', 'read')).toEqual({ reply: [] });
  });

  it.each([
    ['has a million errors', 1e6, 'does not match the schema'],
    ['is larger than any worker sends', 9e6, 'exceeds 16 MiB'],
  ])('refuses a report that %s', async (_, length, reason) => {
    const { call, machine } = await hostedDeployment({ carts });
    machine.answer = (report) => (report.kinds ? report : { ...report, steps: Array.from(new Uint8Array(length)) });
    expect(await call('a', 'add', 'x')).toEqual(crashed(reason));
  });

  it('shows the previews of its workers, and deserializes nothing', async () => {
    const { call, host, run, machine, views } = await hostedDeployment({ carts });
    const stateOf = async (id: string) => (await run(readEntity(views, SHOP, { kind: 'cart', id }))).state;
    await call('large', 'add', '😀'.repeat(STATE_PREVIEW_LENGTH));
    expect(await stateOf('large')).toBe(`["${'😀'.repeat(STATE_PREVIEW_LENGTH / 2 - 2)}…`);
    await call('a', 'forward');
    await host.advance(5_000);
    expect(await listSetAside(views, SHOP, 0)).toMatchObject([{ id: 'other', payload: '{"(Map)":[["a","(bigint 1)"]]}' }]);
    machine.answer = (report) => ({ ...report, steps: report.steps.map((step) => Object.assign(step, { state: 'AAAA' })) });
    await call('b', 'add', 'x');
    expect(await stateOf('b')).toBe('["x"]');
  });

  it('keeps a bounded size of reports', async () => {
    const [bytesPerJob, item] = [500_000, 'x'.repeat(200_000)];
    const { call, host, machine, objects } = await hostedDeployment({ carts }, bytesPerJob);
    for (let n = 0; n < 20; n++) await call(String(n), 'add', item);
    await host.advance(1_000);
    const kept = await Promise.all(machine.outputs.map(async ({ sha256 }) => (await objects.head(sha256))?.size ?? 0));
    expect(machine.outputs.reduce((sum, { size }) => sum + size, 0)).toBeGreaterThan(10 * bytesPerJob);
    expect(kept.reduce((sum, size) => sum + size)).toBeLessThan(5 * bytesPerJob);
  });

  it('stays on trusted devices and in its pools through a deploy and a rollback, until it is told otherwise', async () => {
    const { deploy, host, run, service, store, nextId } = await hostedDeployment({ carts });
    async function limits(): Promise<unknown[]> {
      const { version, trusted, pools } = summaryOf(await service.find(SHOP));
      return [version, trusted, pools];
    }
    await store.createPool('vault', [SHOP.tenant], 1);
    await deploy({ constraints: { trusted: true, pools: ['vault'] } });
    await run(service.rollback(SHOP, { id: nextId() }, BY));
    await host.advance(100);
    expect(await limits()).toEqual([3, true, ['vault']]);
    await deploy();
    expect(await limits()).toEqual([4, true, ['vault']]);
    await deploy({}, true);
    expect(await limits()).toEqual([5, true, undefined]);
    await deploy({ constraints: { trusted: false } });
    expect(await limits()).toEqual([6, undefined, undefined]);
  });
});
