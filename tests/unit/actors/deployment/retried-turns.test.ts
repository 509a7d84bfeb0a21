import { expect, it } from 'vitest';

import { ask, defineActor, type Entity, protocol, tell, type TimerDue } from '#sdk/actors.ts';
import type { TestDeploymentOptions } from '#sdk/testing.ts';
import { deployForTest } from '#tests/support/test-deployment.ts';

const DAY = 86_400_000;
const Account = protocol('account', { debit: ask<unknown, unknown>(), read: ask<void, unknown[]>() });
const Order = protocol('order', { run: tell(), runNow: ask<void, unknown>(), repeat: ask(), timerDue: ask<TimerDue>() });

interface Try {
  readonly entity: Entity<unknown>;
  /** From 1. */
  readonly number: number;
  readonly debit: (payload: unknown) => Promise<unknown>;
  readonly pause: (ms: number) => Promise<void>;
}

/** An order that saves the result of `work`. The account replies with the payload that it got. */
async function orders(work: (given: Try) => Promise<unknown>, options?: TestDeploymentOptions) {
  let tries = 0;
  const account = defineActor({
    protocol: Account,
    start: (_, entity: Entity<unknown[]>) => ({
      debit: (payload) => entity.save([...(entity.state ?? []), payload]).then(() => payload),
      read: () => entity.state ?? [],
    }),
  });
  const order = defineActor({
    protocol: Order,
    start(context, entity: Entity<unknown>) {
      const pause = (ms: number) => new Promise<void>((resolve) => context.after(ms, resolve));
      const run = (): Promise<void> =>
        work({ entity, number: (tries += 1), debit: entity.get(Account, 'a').debit, pause }).then((result) => entity.save(result));
      // Unlike an async handler, this lets the timers of `pause` fire.
      const runNow = () => context.answerLater<void>((reply) => context.pipe(run(), (result) => (result.ok ? reply.resolve() : fail(result.error)))); // prettier-ignore
      return { run: runNow, runNow, timerDue: runNow, repeat: () => entity.setTimer('tick', 1_000, { repeat: true }) };
    },
  });
  const grid = await deployForTest({ account, order }, options);
  const saved = async (): Promise<unknown> => JSON.parse((await grid.entity('order', 'a')).state ?? 'null');
  return { grid, order: grid.get(Order, 'a'), saved, debited: () => grid.get(Account, 'a').read() };
}

function fail(error: unknown = new Error('the service is down')): never {
  throw error;
}

it('gives each ask of a retried turn its own reply, in whatever order they come', async () => {
  const { grid, order, saved, debited } = await orders(async ({ number, debit }) => {
    const payloads = number === 1 ? ['lamp', 'lamp', { a: 1, b: 2 }] : [{ b: 2, a: 1 }, 'lamp', 'lamp', 'lamp'];
    const replies = await Promise.all(payloads.map((payload) => debit(payload)));
    return number === 1 ? fail() : replies;
  });
  await order.run();
  await grid.advance(10_000);
  expect(await saved()).toEqual([{ a: 1, b: 2 }, 'lamp', 'lamp', 'lamp']);
  expect(await debited()).toEqual(['lamp', 'lamp', { a: 1, b: 2 }, 'lamp']);
});

it.each([
  [1_000, ['desk', 'lamp'], ['lamp', 'desk']],
  [5_000, ['ASK_CHANGED', 'lamp'], ['lamp']],
])('lets a new ask wait for an earlier one that is repeated %i ms later', async (ms, replies, delivered) => {
  const { grid, order, saved, debited } = await orders(async ({ number, debit, pause }) => {
    if (number === 1) return debit('lamp').then(() => fail());
    return Promise.all([debit('desk').catch(({ code }: { code: string }) => code), pause(ms).then(() => debit('lamp'))]);
  });
  await order.run();
  await grid.advance(10_000);
  expect([await saved(), await debited()]).toEqual([replies, delivered]);
});

it('delivers a new ask if the slow work before an earlier one is a step', async () => {
  const { grid, order, saved } = await orders(async ({ entity, number, debit, pause }) => {
    const lamp = entity.once('look-up', () => pause(5_000)).then(() => debit('lamp'));
    return number === 1 ? lamp.then(() => fail()) : Promise.all([debit('desk'), lamp]);
  });
  await order.run();
  await grid.advance(10_000);
  expect(await saved()).toEqual(['desk', 'lamp']);
});

it('refuses a changed payload with both payloads, also after a restart', async () => {
  const { grid, order, debited } = await orders(({ number, debit }) => (number === 1 ? debit(100).then(() => fail()) : debit(120)));
  await order.run();
  await grid.advance(100);
  await grid.restart();
  await grid.advance(60_000);
  expect(await grid.setAside()).toMatchObject([{ error: expect.stringContaining("'debit' with 120, but an earlier try sent 100, which has the reply 100") }]); // prettier-ignore
  expect(await debited()).toEqual([100]);
});

it('keeps the result of a step and the id of its turn through crashes, a restart, and days of being set aside', async () => {
  const service = { isDown: true, charges: [] as string[], turnIds: new Set<string>() };
  const { grid, order, saved } = await orders(async ({ entity }) => {
    service.turnIds.add(entity.turnId);
    const receipt = await entity.once('charge', () => ({ number: BigInt(service.charges.push(entity.turnId)) }));
    return service.isDown ? fail() : typeof receipt.number;
  });
  await order.run();
  await grid.advance(100);
  await grid.restart();
  await grid.advance(2 * DAY);
  service.isDown = false;
  await grid.retryAll();
  await grid.advance(1_000);
  expect([await saved(), service.charges]).toEqual(['bigint', [...service.turnIds]]);
  await order.runNow();
  expect(new Set(service.charges).size).toBe(2);
});

it('runs a step again that has thrown or was interrupted, with the same id of its turn', async () => {
  const keys: string[] = [];
  const { grid, order, saved } = await orders(({ entity, number }) =>
    entity.once('charge', () => (keys.push(entity.turnId), number === 1 ? fail() : number === 2 ? new Promise(() => {}) : 'paid')),
  );
  await order.run();
  await grid.advance(1_000);
  await grid.restart();
  await grid.advance(1_000);
  expect([await saved(), keys.length, new Set(keys).size]).toEqual(['paid', 3, 1]);
});

it('gives each period of a repeating timer a turn and steps of its own', async () => {
  const keys: string[] = [];
  const { grid, order } = await orders(({ entity }) => entity.once('poll', () => keys.push(entity.turnId)));
  await order.repeat();
  await grid.advance(3_500);
  expect(new Set(keys).size).toBe(3);
});

it.each<[string, (given: Try) => Promise<unknown>]>([
  ["already has a step 'a'", ({ entity }) => entity.once('a', () => 1).then(() => entity.once('a', () => 2))],
  ["the step 'a' cannot use the entity", ({ entity }) => entity.once('a', () => entity.save(1))],
  ["the step 'a' cannot use the entity", ({ entity, debit }) => entity.once('a', () => debit(1))],
  ['once("a") is an instance of Response', ({ entity }) => entity.once('a', () => new Response())],
])('fails a turn whose step a retry would get wrong: %s', async (message, work) => {
  const { order } = await orders(work);
  await expect(order.runNow()).rejects.toThrow(message);
});

it('discards a tell that is still being retried, and keeps the state and the later messages', async () => {
  const service = { isDown: false };
  const { grid, order, saved } = await orders(async ({ number }) => (service.isDown ? fail() : number), { retryForSeconds: 3_600 });
  await order.runNow();
  service.isDown = true;
  await Promise.all([order.run(), order.run()]);
  await grid.advance(100);
  const [first, second] = (await grid.entity('order', 'a')).mailbox;
  await expect(grid.discard((first?.number ?? 0) + 1)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  await grid.discard(first?.number ?? 0);
  service.isDown = false;
  await grid.restart();
  await grid.advance(20_000);
  expect([second?.number, await saved(), await grid.setAside()]).toEqual([undefined, 3, []]);
});
