import { expect, it } from 'vitest';
import { z } from 'zod';

import { ask, createSystem, defineActor, type Entity, protocol, Refusal, stream, tell } from '#sdk/actors.ts';
import { hostedDeployment } from '#tests/support/hosted-deployment.ts';
import { deployForTest } from '#tests/support/test-deployment.ts';

const Amount = z.object({ amount: z.number().positive(), note: z.string().default('none') });
const Cart = protocol('cart', {
  echo: ask<unknown, unknown>(),
  relay: ask<{ message: 'echo' | 'refuse' | 'fail' | 'pay'; payload?: unknown }, unknown>(),
  parts: stream<unknown[], unknown>(),
  put: ask<unknown>(),
  putUrl: ask(),
  read: ask<void, unknown>(),
  count: ask<void, number>(),
  scribbleAfterSave: ask(),
  scribble: ask(),
  divide: ask<number, number>(),
  refuse: ask(),
  fail: ask(),
  failElsewhere: ask(),
  pay: ask(Amount),
  tip: tell(Amount),
  now: ask<void, number>(),
});

const actor = defineActor({
  protocol: Cart,
  start: (context, entity: Entity<unknown>) => ({
    echo: (value) => value,
    relay: ({ message, payload }) => entity.get(Cart, 'other')[message](payload as never).catch((error: unknown) => error), // prettier-ignore
    async *parts(parts) {
      yield* parts;
    },
    put: (value) => entity.save(value),
    putUrl: () => entity.save({ hook: new URL('https://example.com') }),
    read: () => entity.state,
    count: () => entity.save(Number(entity.state ?? 0) + 1).then(() => Number(entity.state)),
    scribble: () => void (entity.state as number[]).push(9),
    async scribbleAfterSave() {
      const list = entity.state as number[];
      await entity.save(list);
      list.push(9);
    },
    divide: (n) => entity.save(0 / n).then(() => 0 / n),
    refuse() {
      const cause = Object.assign(new Error('the quota'), { url: new URL('https://example.com') });
      throw Object.assign(new Refusal('LIMITED', 'too many', { retryAfterMs: 3_000, path: 'count', fix: 'wait', cause }), { left: 0n });
    },
    fail() {
      throw Object.assign(new TypeError('fetch failed', { cause: new Error('expired certificate') }), { token: 'secret' });
    },
    failElsewhere: () => entity.get(Cart, 'other').fail(),
    pay: (payment) => entity.save(payment).then(() => payment),
    tip: (payment) => entity.save(payment),
    now: () => context.clock.now(),
  }),
});

const VALUE = { at: new Date(5), bytes: Uint8Array.of(1), map: new Map([[1n, NaN]]), gone: undefined, error: Object.assign(new Error('no'), { code: 'NO' }) }; // prettier-ignore

it('keeps a value exact from the SDK to the state, another entity, a stream and back', async () => {
  const grid = await deployForTest({ actor });
  const cart = grid.get(Cart, 'a');
  await cart.put(VALUE);
  await grid.restart();
  const copies = [await cart.read(), await cart.relay({ message: 'echo', payload: VALUE }), ...(await Array.fromAsync(cart.parts.stream([VALUE])))]; // prettier-ignore
  expect(copies).toStrictEqual([VALUE, VALUE, VALUE]);
});

it('refuses a value that would be emptied, with its path, and stores nothing', async () => {
  const grid = await deployForTest({ actor });
  await expect(grid.get(Cart, 'a').putUrl()).rejects.toThrow('state.hook is an instance of URL');
  await expect(grid.get(Cart, 'a').put([new Headers()])).rejects.toMatchObject({ code: 'BAD_REQUEST', path: 'payload[0]' });
  expect(await grid.entities()).toEqual([]);
});

it('accepts a repeated call whose equal payload has other bytes', async () => {
  const cart = (await deployForTest({ actor })).get(Cart, 'a');
  const send = (payload: unknown) => cart.echo(payload, { idempotencyKey: 'k' });
  expect(await send({ a: 1n, b: 2 })).toEqual(await send({ b: 2, a: 1n }));
  await expect(send({ a: 2n, b: 2 })).rejects.toMatchObject({ code: 'CONFLICT' });
});

it('fails a turn whose reply JSON would falsify, and refuses a number that JSON cannot pass on', async () => {
  const { call } = await hostedDeployment({ actor });
  await call('a', 'put', 2);
  expect(await call('a', 'divide', 0)).toMatchObject({
    error: { code: 'ENTITY_CRASHED', message: expect.stringContaining('reply is NaN') },
  });
  await expect(call('a', 'put', [Infinity])).rejects.toMatchObject({ code: 'BAD_REQUEST', path: 'payload' });
  expect(await call('a', 'read')).toEqual({ reply: 2 });
});

it('gives clients and entities the details of a refusal, and only entities the fields of a crash', async () => {
  const grid = await deployForTest({ actor });
  const cart = grid.get(Cart, 'a');
  for (const error of [await cart.refuse().catch((thrown: unknown) => thrown), await cart.relay({ message: 'refuse' })]) {
    expect(error).toBeInstanceOf(Refusal);
    expect(error).toMatchObject({
      code: 'LIMITED',
      retryAfterMs: 3_000,
      path: 'count',
      fix: 'wait',
      left: 0n,
      cause: { message: 'the quota' },
    });
  }
  expect(await cart.relay({ message: 'fail' })).toMatchObject({ code: 'ACTOR_CRASHED', cause: { token: 'secret', cause: { message: 'expired certificate' } } }); // prettier-ignore
  await expect(cart.failElsewhere()).rejects.not.toHaveProperty('cause');
  await cart.put(1);
  const crash: unknown = await cart.fail().catch((thrown: unknown) => thrown);
  expect(crash).toEqual(new Refusal('ACTOR_CRASHED', "cart/a crashed while it handled 'fail': fetch failed: expired certificate"));
  expect((await grid.entity('cart', 'a')).lastCrash?.error).toContain('caused by Error: expired certificate');
});

it('refuses a bad payload without a turn and without using up its key, and sets a bad tell aside', async () => {
  const grid = await deployForTest({ actor });
  const cart = grid.get(Cart, 'a');
  await cart.put(1);
  const bad = { code: 'BAD_REQUEST', path: 'payload.amount' };
  await expect(grid.call('cart', 'a', 'pay', { amount: '2' }, { idempotencyKey: 'k' })).rejects.toMatchObject({ ...bad, status: 400 });
  await cart.tip({ amount: -1, note: '' });
  expect(await grid.get(Cart, 'b').relay({ message: 'pay', payload: {} })).toMatchObject(bad);
  expect(await grid.entity('cart', 'a')).toMatchObject({ turns: 1, crashes: 0, state: '1', setAside: [{ error: expect.stringContaining(bad.path) }] }); // prettier-ignore
  expect(await grid.call('cart', 'a', 'pay', { amount: 2 }, { idempotencyKey: 'k' })).toEqual({ amount: 2, note: 'none' });
  expect(() => ask({} as never)).toThrow('takes a Standard Schema');
});

it.each(['deployed', 'local'])('a %s entity reads its last saved state, and checks its payloads', async (where) => {
  const system = createSystem();
  const grid = await deployForTest({ actor });
  const cart = where === 'local' ? (await system.entities({ actor })).get('a') : grid.get(Cart, 'a');
  expect([await cart.count(), await cart.count(), await cart.count()]).toEqual([1, 2, 3]);
  await cart.put([1]);
  await cart.scribble();
  expect(await cart.read()).toEqual([1]);
  await cart.scribbleAfterSave();
  expect(await cart.read()).toEqual([1]);
  await expect(cart.pay({ amount: 0, note: '' })).rejects.toMatchObject({ code: 'BAD_REQUEST', path: 'payload.amount' });
  await system.shutdown();
});

it('anchors the clock of an entity to the coordinator’s wall clock, so that it continues in the next worker', async () => {
  const grid = await deployForTest({ actor });
  await grid.advance(60_000);
  await grid.restart();
  const before = grid.now();
  const now = await grid.get(Cart, 'a').now();
  expect([now >= before, now <= grid.now()]).toEqual([true, true]);
});
