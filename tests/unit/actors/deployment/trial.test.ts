import { expect, it, onTestFinished, vi } from 'vitest';

import { ask, type Context, defineActor, type Entity, protocol, tell } from '#sdk/actors.ts';
import { BY, hostedDeployment, SHOP } from '#tests/support/hosted-deployment.ts';
import { deployForTest } from '#tests/support/test-deployment.ts';

type Start = (entity: Entity<unknown>, context: Context<never>) => unknown;

const MESSAGES = { put: ask(), version: ask(), note: tell() };

/** Other test files share this process, so only the requests of these tests count. */
const requestsOf = ({ mock }): number => mock.calls.filter(([url]) => url === 'http://service.invalid').length;

function cartsOf(version: number, onStart: Start = () => {}, messages: object = { ...MESSAGES, timerDue: ask() }, name = 'cart') {
  const carts = defineActor({
    protocol: protocol(name, messages as typeof MESSAGES),
    async start(context, entity: Entity<unknown>) {
      await onStart(entity, context);
      const put = (state: unknown) => entity.save(state).then(() => entity.setTimer('later', 1e9));
      return { put, version: () => version, note: put, timerDue() {} } as never;
    },
  });
  return { carts };
}

const readsLists: Start = ({ state = [] }) => [...(state as unknown[])];

it.each([
  ['lacks a handler', cartsOf(2, undefined, { ...MESSAGES, timerDue: ask(), reset: ask() }), "cart: start returned no handler for 'reset'"],
  ['cannot read an old state', cartsOf(2, readsLists), 'cart/old does not start from its stored state: '],
  ['drops a stored kind', cartsOf(2, undefined, undefined, 'basket'), 'it has no kind cart'],
  ['drops the message of stored timers', cartsOf(2, undefined, MESSAGES), "cart has no message 'timerDue'"],
])('keeps the old version if the new one %s', async (_, next, reason) => {
  const grid = await deployForTest(cartsOf(1));
  await grid.call('cart', 'old', 'put', 5);
  await Promise.all(Array.from({ length: 30 }, (_one, n) => grid.call('cart', `new ${n}`, 'put', [n])));
  await expect(grid.deploy(next)).rejects.toThrow(`it failed its trial (--skip-trial deploys it anyway): ${reason}`);
  expect(await grid.call('cart', 'old', 'version')).toBe(1);
  await grid.deploy(next, { skipTrial: true });
});

it('passes a start that refuses unknown ids, and a state that crashed the old version too', async () => {
  const picky: Start = (entity, context) => {
    if (!/^\d+$/.test(entity.id)) throw new Error('not an id');
    readsLists(entity, context);
  };
  const grid = await deployForTest(cartsOf(1, picky));
  await grid.call('cart', '1', 'put', 5);
  await grid.restart();
  await expect(grid.call('cart', '1', 'version')).rejects.toMatchObject({ code: 'ACTOR_CRASHED' });
  await grid.deploy(cartsOf(2, picky));
  expect(await grid.call('cart', '2', 'version')).toBe(2);
});

it('commits nothing, and passes a start that waits for another entity', async () => {
  const fetch = vi.spyOn(globalThis, 'fetch').mockResolvedValue(new Response());
  onTestFinished(() => fetch.mockRestore());
  const logged: string[] = [];
  const grid = await deployForTest(cartsOf(1), { log: (text) => void logged.push(text) });
  await Promise.all(['asks', 'fetches', 'hangs'].map((id) => grid.call('cart', id, 'put', 5)));
  const Cart = protocol('cart', { put: ask<number>(), note: tell<number>() });
  await grid.deploy(
    cartsOf(2, async (entity) => {
      await entity.save(6);
      entity.get(Cart, 'told').note(6);
      if (entity.id === 'asks') await entity.get(Cart, 'asked').put(6);
      if (entity.id === 'fetches') await globalThis.fetch('http://service.invalid');
      if (entity.id === 'hangs') await new Promise(() => {});
    }),
  );
  await grid.advance(120_000);
  expect((await grid.entities()).map(({ id, turns }) => [id, turns])).toEqual([['asks', 1], ['fetches', 1], ['hangs', 1]]); // prettier-ignore
  expect([requestsOf(fetch), logged.filter((text) => text.includes('proves nothing')).length]).toEqual([0, 3]);
  expect(globalThis.fetch).toBe(fetch);
});

it('gives no turn to the worker of a trial', async () => {
  const { workers, actor, run } = await hostedDeployment(cartsOf(1));
  const serving = (await run(actor().status(undefined, { timeoutMs: 1_000 }))).workers.map(({ job }) => job);
  expect([workers.size, serving]).toEqual([2, [...workers.keys()].slice(1)]);
});

it('leaves the network to the other tests of its process, also after trials that overlap', async () => {
  const fetch = vi.spyOn(globalThis, 'fetch').mockResolvedValue(new Response());
  onTestFinished(() => fetch.mockRestore());
  const started = Promise.withResolvers<void>();
  const hangs: Start = () => new Promise(() => started.resolve());
  const deployed = [1, 60].map((timeoutSeconds) => deployForTest(cartsOf(1, hangs), { limits: { timeoutSeconds } }));
  await Promise.all([started.promise.then(() => globalThis.fetch('http://service.invalid')), ...deployed]);
  expect([requestsOf(fetch), globalThis.fetch]).toEqual([1, fetch]);
});

it('never blocks a rollback, which keeps the retry time of its version', async () => {
  const reads = { isBroken: false };
  const { call, deploy, host, run, service, nextId } = await hostedDeployment(
    cartsOf(1, (entity, context) => reads.isBroken && readsLists(entity, context)),
  );
  const { spec } = (await service.find(SHOP)).versions?.[0] ?? expect.unreachable();
  await run(service.deploy(SHOP, { id: nextId(), spec, retryForSeconds: 7 }, BY));
  await call('a', 'put', 5);
  await deploy();
  reads.isBroken = true;
  await deploy();
  await run(service.rollback(SHOP, { id: nextId() }, BY));
  await host.advance(100);
  expect((await service.find(SHOP)).versions?.slice(0, 2)).toMatchObject([
    { state: 'loaded', copyOf: 2, retryForSeconds: 7 },
    { state: 'failed' },
  ]);
});
