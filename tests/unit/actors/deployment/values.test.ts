import { serialize } from 'node:v8';

import { expect, it } from 'vitest';
import { z } from 'zod';

import { inexactNumberIn } from '#contract/deployments/inexact-number.ts';
import { parseExactJson } from '#contract/inference/exact-json.ts';
import { ask, createSystem, defineActor, type Entity, protocol, Refusal, stream, tell } from '#sdk/actors.ts';
import { crashOf } from '#sdk/deployments/failures.ts';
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
  refuseWith: ask<number | 'url'>(),
  fail: ask(),
  failElsewhere: ask(),
  wrapFailure: ask(),
  payElsewhere: ask(),
  failOddly: ask(),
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
    refuseWith(length) {
      throw Object.assign(new Refusal('BAD_ROWS', ''), { rows: length === 'url' ? new URL('https://example.com') : 'x'.repeat(length) });
    },
    fail() {
      throw Object.assign(new TypeError('fetch failed', { cause: new Error('expired certificate') }), { token: 'secret' });
    },
    failElsewhere: () => entity.save('debited').then(() => entity.get(Cart, 'other').fail()),
    wrapFailure: () => entity.get(Cart, 'other').fail().catch((cause: unknown) => Promise.reject(new Refusal('FAILED', '', { cause }))), // prettier-ignore
    payElsewhere: () => entity.save('paid').then(() => entity.get(Cart, 'other').pay({} as never)),
    failOddly: () => Promise.reject(Object.assign(new Error('', { cause: new Error('status 400') }), { message: { name: 'taken' } })),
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
  const sendJson = (payload: unknown) => cart.echo(payload, { idempotencyKey: 'json' });
  expect(await sendJson({ b: 2, a: 1 })).toEqual(await sendJson({ a: 1, b: 2 }));
});

const cloneOf = (...parts: Uint8Array[]): string => `~${Buffer.concat(parts).toString('base64')}`;
const LONG = serialize(Object.assign([], { length: 30_000_000 }));

it.each([
  ['a long empty array', cloneOf(LONG), 'too sparse'],
  ['such an array behind the value', cloneOf(serialize(1), LONG.subarray(2), Buffer.from('\0errors')), 'too sparse'],
  ['objects with one high index', cloneOf(serialize(new Set(Array.from({ length: 1_000 }, () => ({ 1_000: 0 }))))), 'too sparse'],
  ['nested arrays that claim elements', cloneOf(Buffer.from(`ff0f${'41ff7f'.repeat(900)}${'30'.repeat(20_000)}`, 'hex')), 'too sparse'],
  ['a part that is doubled 60 times', cloneOf(serialize(Array.from({ length: 60 }).reduce((inner) => [inner, inner], 1n))), 'too large'],
  ['a truncated clone', cloneOf(serialize(['abc']).subarray(0, -3)), 'damaged'],
  ['another format', cloneOf(Buffer.from('ff0130', 'hex')), 'damaged'],
  ['broken JSON', '{"a":', 'damaged'],
])('refuses a payload before a worker decodes it: %s', async (_, text, reason) => {
  const { send } = await hostedDeployment({ actor });
  const calls = [
    { message: 'echo', encoded: { text } },
    { message: 'tip', encoded: { text } },
    { message: 'echo', payload: 1 },
  ];
  const error = { code: 'BAD_REQUEST', message: expect.stringContaining(reason), path: expect.stringMatching(/^payload/) };
  expect(await send('a', calls)).toEqual({ outcomes: [{ error }, { error }, { reply: 1 }] });
});

it('gives the SDK status 400 for a sparse array', async () => {
  const cart = (await deployForTest({ actor })).get(Cart, 'a');
  await expect(cart.echo({ list: Object.assign([], { length: 1e5 }) })).rejects.toMatchObject({ status: 400, path: 'payload.list' });
});

it('shows no unsaved change of a copy that an earlier turn has read', async () => {
  const Keeper = protocol('keeper', { put: ask(), keep: ask(), change: ask(), read: ask<void, unknown>() });
  const keeper = defineActor({
    protocol: Keeper,
    start(_, entity: Entity<number[]>) {
      let kept: number[] | undefined;
      return {
        put: () => entity.save([1]),
        keep: () => void (kept = entity.state),
        change: () => void kept?.push(2),
        read: () => entity.state,
      };
    },
  });
  const ref = (await deployForTest({ keeper })).get(Keeper, 'a');
  await Promise.all([ref.put(), ref.keep(), ref.change()]);
  expect(await ref.read()).toEqual([1]);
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

it('refuses a rounded integer in any notation, and a number that would become 0', () => {
  const isRefused = (json: string): boolean => inexactNumberIn(parseExactJson(json)) !== undefined;
  expect(
    ['9007199254740993', '9007199254740993.0', '9.007199254740993e15', '1e-400', '[-2.5E-999]'].filter((json) => !isRefused(json)),
  ).toEqual([]);
  expect(['9007199254740992.0', '6.02e23', '0.1234567890123456789', '1.0', '5e-324', '0e-400', '"1e-400"'].filter(isRefused)).toEqual([]);
});

it('names the cause if the build of Node lacks `Temporal`', () => {
  expect(crashOf(new ReferenceError('Temporal is not defined')).message).toMatch(/this build of Node .* temporal-polyfill$/);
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
  expect(await cart.read()).toBeUndefined();
  await cart.put(1);
  const crash: unknown = await cart.fail().catch((thrown: unknown) => thrown);
  expect(crash).toEqual(new Refusal('ACTOR_CRASHED', "cart/a crashed while it handled 'fail': fetch failed: expired certificate"));
  expect((await grid.entity('cart', 'a')).lastCrash?.error).toContain('caused by Error: expired certificate');
});

it('hides the fields of a crash that a refusal wraps, and crashes with an uncaught bad ask or an odd error', async () => {
  const cart = (await deployForTest({ actor })).get(Cart, 'a');
  const { cause } = (await cart.wrapFailure().catch((thrown: unknown) => thrown)) as Refusal;
  expect([(cause as Refusal).code, 'cause' in (cause as Refusal)]).toEqual(['ACTOR_CRASHED', false]);
  await expect(cart.payElsewhere()).rejects.toThrow("'payElsewhere': cart/other refused the payload of 'pay'");
  await expect(cart.failOddly()).rejects.toThrow("{ name: 'taken' }: status 400");
  expect(await cart.read()).toBeUndefined();
});

it('sends the fields of a refusal exactly, or crashes with the cause', async () => {
  const cart = (await deployForTest({ actor })).get(Cart, 'a');
  await expect(cart.refuseWith(100_000)).rejects.toHaveProperty('rows.length', 100_000);
  await expect(cart.refuseWith(300_000)).rejects.toThrow('at most 256 KiB');
  await expect(cart.refuseWith('url')).rejects.toThrow('refusal.rows is an instance of URL');
});

it('marks what JSON cannot hold in the text of a state', async () => {
  const grid = await deployForTest({ actor });
  await grid.get(Cart, 'a').put([NaN, 5n, new Set([1])]);
  expect((await grid.entity('cart', 'a')).state).toBe('["(number NaN)","(bigint 5)",{"(Set)":[1]}]');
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
