import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

import { expect, it, onTestFinished } from 'vitest';

import { ask, defineActor, type Entity, protocol, tell, type TimerDue } from '#sdk/actors.ts';
import type { TestDeploymentOptions } from '#sdk/testing.ts';
import { deployForTest } from '#tests/support/test-deployment.ts';

const DAY = 86_400_000;
const Account = protocol('account', { debit: ask<unknown, unknown>(), read: ask<void, unknown[]>() });
const Order = protocol('order', {
  add: ask<unknown>(),
  once: ask(),
  run: tell(),
  runNow: ask<void, unknown>(),
  repeat: ask(),
  timerDue: ask<TimerDue>(),
});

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
      debit: (payload) => (payload === 'crash' ? fail() : entity.save([...(entity.state ?? []), payload]).then(() => payload)),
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
      const add = (item: unknown) => entity.save([...((entity.state ?? []) as unknown[]), item]);
      return {
        add,
        once: () => entity.setTimer('once', 1_000),
        run: runNow,
        runNow,
        timerDue: runNow,
        repeat: () => entity.setTimer('tick', 1_000, { repeat: true }),
      };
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
    const payloads =
      number === 1 ? ['lamp', 'lamp', { a: 1, b: 2 }, { b: 2, a: 1 }] : [{ b: 2, a: 1 }, 'lamp', 'lamp', { a: 1, b: 2 }, 'lamp'];
    const replies = await Promise.all(payloads.map((payload) => debit(payload)));
    return number === 1 ? fail() : replies;
  });
  await order.run();
  await grid.advance(10_000);
  expect(JSON.stringify(await saved())).toBe('[{"b":2,"a":1},"lamp","lamp",{"a":1,"b":2},"lamp"]');
  expect(await debited()).toEqual(['lamp', 'lamp', { a: 1, b: 2 }, { a: 1, b: 2 }, 'lamp']);
});

it.each([1_000, 5_000, 55_000])('lets a new ask wait for an earlier one that is repeated %i ms later', async (ms) => {
  const { grid, order, saved, debited } = await orders(async ({ entity, number, debit, pause }) => {
    if (number === 1) return debit('lamp').then(() => fail());
    return Promise.all([entity.get(Account, 'a').debit('desk', { timeoutMs: 500 }), pause(ms).then(() => debit('lamp'))]);
  });
  await order.run();
  await grid.advance(60_000);
  expect([await saved(), await debited()]).toEqual([['desk', 'lamp'], ['lamp', 'desk']]); // prettier-ignore
});

it('lets a new ask wait while its turn waits for a socket', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const [connected, repeated] = [once(server, 'connection'), Promise.withResolvers<void>()];
  const { grid, order, saved } = await orders(async ({ number, debit }) => {
    if (number === 1) return debit('lamp').then(() => fail());
    const answered = once(connect((server.address() as AddressInfo).port, '127.0.0.1').resume(), 'close');
    return Promise.all([debit('desk'), answered.then(() => (repeated.resolve(), debit('lamp')))]);
  });
  await order.run();
  await grid.advance(30_000);
  ((await connected)[0] as Socket).end();
  await repeated.promise;
  await grid.advance(3_000);
  expect(await saved()).toEqual(['desk', 'lamp']);
});

it('never delivers a changed ask whose error the handler has caught', async () => {
  const { grid, order, saved, debited } = await orders(async ({ number, debit }) => {
    if (number === 1) return debit(100).then(() => fail());
    return [await debit(120).catch(({ code }: { code: string }) => code), await debit(100), await debit(5)];
  });
  await order.run();
  await grid.advance(3_000);
  expect([await saved(), await debited()]).toEqual([['ASK_CHANGED', 100, 5], [100, 5]]); // prettier-ignore
});

it('commits a turn that ends as soon as it has caught ASK_CHANGED', async () => {
  const { grid, order, saved } = await orders(({ number, debit }) =>
    number === 1 ? debit(100).then(() => fail()) : debit(120).catch(({ code }: { code: string }) => code),
  );
  await order.run();
  await grid.advance(3_000);
  expect(await saved()).toBe('ASK_CHANGED');
});

it('names both payloads if a turn with a changed ask has other work until its time limit', async () => {
  const { grid, order, debited } = await orders(({ number, debit, pause }) =>
    number === 1 ? debit(100).then(() => fail()) : Promise.all([debit(120), pause(DAY)]),
  );
  await order.add(1);
  await order.run();
  await grid.advance(62_000);
  expect((await grid.entity('order', 'a')).lastCrash?.error).toMatch(/time limit.*with 120, but an earlier try asked .* with 100/s);
  expect(await debited()).toEqual([100]);
});

it('refuses an ask whose entity has another id in each try', async () => {
  const { grid, order } = await orders(({ entity, number }) => entity.get(Account, `new ${number}`).debit(1).then(() => fail())); // prettier-ignore
  await order.run();
  await grid.advance(60_000);
  expect(await grid.entities({ kind: 'account' })).toMatchObject([{ id: 'new 1' }]);
});

it('sends a crashed ask again although a later one is not repeated yet', async () => {
  const { grid, order, saved } = await orders(async ({ number, debit }) => {
    const error = await debit('crash').catch((thrown: unknown) => thrown);
    const reply = await debit(1);
    return number < 3 ? fail(error) : [(error as { code: string }).code, reply];
  });
  await order.run();
  await grid.advance(60_000);
  expect(await saved()).toEqual(['ACTOR_CRASHED', 1]);
});

it.each<[string, (given: Try) => Promise<unknown>]>([
  ["the step 'cancel'", ({ entity }) => entity.once('cancel', () => 1)],
  [`the ask of account/a 'debit' with "cancel"`, ({ debit }) => debit('cancel')],
])('does not commit a retry that leaves out %s, also after a restart', async (named, cancel) => {
  const { grid, order, saved } = await orders(async (given) => (given.number === 1 ? cancel(given).then(() => fail()) : 'confirmed'));
  await order.run();
  await grid.advance(1_000);
  await grid.restart();
  await grid.advance(60_000);
  expect([await saved(), await grid.setAside()]).toMatchObject([null, [{ error: expect.stringContaining(`has left out ${named}`) }]]);
});

it.each([
  ['step', 8],
  ['ask', 3],
])('lets no other turn change the state before the retry of a timer with a recorded %s', async (effect, failures) => {
  const sent: unknown[] = [];
  const { grid, order, saved, debited } = await orders(async ({ entity, number, debit }) => {
    await (effect === 'ask' ? debit(entity.state) : entity.once('send', () => void sent.push(entity.state)));
    return number <= failures ? fail() : [];
  });
  await Promise.all([order.add(1), order.once()]);
  await grid.advance(1_100);
  await order.add(2);
  expect([[...sent, ...(await debited())], await saved()]).toEqual([[[1]], [2]]);
});

it('lets no other turn change the state before the retry of a timer that has used the id of its turn', async () => {
  const sent = new Set<string>();
  const { grid, order, saved } = await orders(async ({ entity, number }) => {
    sent.add(JSON.stringify([entity.turnId, entity.state]));
    return number === 1 ? fail() : [];
  });
  await Promise.all([order.add(1), order.once()]);
  await grid.advance(1_100);
  await order.add(2);
  expect([sent.size, await saved()]).toEqual([1, [2]]);
});

it.each(['step', 'ask'])('replays the failure of a %s from which the turn has gone on', async (effect) => {
  const bank = { isDown: true, debits: 0 };
  const debit = (): number => (bank.isDown ? fail() : (bank.debits += 1));
  const { grid, order, saved } = await orders(async ({ entity, number }) => {
    if (entity.id === 'bank') return debit();
    const send = (name: string) => (effect === 'ask' ? entity.get(Order, 'bank').runNow() : entity.once(name, debit));
    const failure = await send('first').then(fail, (error: Error) => ((bank.isDown = false), error.message));
    await send('second');
    return number === 1 ? fail() : failure;
  });
  await order.run();
  await grid.advance(60_000);
  expect([await saved(), bank.debits]).toEqual([expect.stringContaining('the service is down'), 1]);
});

it('runs a failed step again if the turn has crashed with its failure after further steps', async () => {
  const mailed: string[] = [];
  const { grid, order } = await orders(async ({ entity, number }) => {
    const errors: unknown[] = [];
    for (const to of ['ana', 'ben'])
      await entity.once(to, () => (to === 'ana' && number === 1 ? fail() : mailed.push(to))).catch((error: unknown) => errors.push(error));
    if (errors.length > 0) fail(new AggregateError(errors));
  });
  await order.run();
  await grid.advance(60_000);
  expect([mailed, await grid.setAside()]).toEqual([['ben', 'ana'], []]); // prettier-ignore
});

it('continues the branches of a retry in the order in which their steps have ended', async () => {
  const { grid, order, saved } = await orders(async ({ entity, number, pause }) => {
    const winner = await Promise.race([500, 100].map((ms) => entity.once(String(ms), () => pause(ms).then(() => ms))));
    await pause(1_000);
    return number === 1 ? fail() : winner;
  });
  await order.run();
  await grid.advance(10_000);
  expect(await saved()).toBe(100);
});

it('does not commit the result of a step that has read a state which has changed since', async () => {
  const { grid, order, saved } = await orders(async ({ entity, number }) => {
    const items = await entity.once('copy', () => entity.state ?? []);
    return number <= 5 ? fail() : items;
  });
  await order.run();
  await order.add(1);
  await grid.retryAll();
  await grid.advance(60_000);
  expect([await saved(), await grid.setAside()]).toMatchObject([
    [1],
    [{ error: expect.stringContaining("the step 'copy' may depend on a state") }],
  ]);
});

it('stores a step that ends after its turn has crashed', async () => {
  const charging = Promise.withResolvers<void>();
  let charges = 0;
  const { grid, order, saved } = await orders(({ entity, number }) =>
    Promise.all([
      entity.once('charge', () => ((charges += 1), charging.promise.then(() => 'paid'))),
      entity.once('stock', () => (number === 1 ? fail() : 'reserved')),
    ]),
  );
  await order.run();
  await grid.advance(1_000);
  charging.resolve();
  await grid.advance(10_000);
  expect([await saved(), charges]).toEqual([['paid', 'reserved'], 1]);
});

it('does not run a step again whose result could not be stored', async () => {
  let charges = 0;
  const { grid, order } = await orders(({ entity }) => entity.once('charge', () => ((charges += 1), new Response())));
  await order.run();
  await grid.advance(60_000);
  expect([charges, await grid.setAside()]).toMatchObject([1, [{ error: expect.stringContaining('is an instance of Response') }]]);
});

it('does not take an ask of `start` for a changed ask of the retried turn', async () => {
  let failures = 1;
  const account = defineActor({ protocol: Account, start: () => ({ debit: (payload) => payload, read: () => [] }) });
  const Invoice = protocol('invoice', { issue: tell(), read: ask<void, unknown>() });
  const invoice = defineActor({
    protocol: Invoice,
    async start(_, entity: Entity<unknown>) {
      const { debit } = entity.get(Account, 'a');
      const currency = await debit('EUR');
      return { read: () => entity.state, issue: () => debit(19).then((tax) => (failures-- > 0 ? fail() : entity.save([currency, tax]))) };
    },
  });
  const ref = (await deployForTest({ account, invoice })).get(Invoice, 'a');
  await ref.read();
  await ref.issue();
  expect(await ref.read()).toEqual(['EUR', 19]);
});

it('lets a version of a test inherit the time for retries until `reset`', async () => {
  const Job = protocol('job', { run: tell() });
  const module = { job: defineActor({ protocol: Job, start: () => ({ run: () => fail() }) }) };
  const grid = await deployForTest(module, { retryForSeconds: 600 });
  await grid.deploy(module);
  await grid.get(Job, 'a').run();
  await grid.advance(60_000);
  expect(await grid.setAside()).toEqual([]);
  await grid.deploy(module, { reset: true });
  await grid.advance(20_000);
  expect(await grid.setAside()).toHaveLength(1);
});

it('keeps the steps of an asked entity for as long as the message that led to its turn', async () => {
  const service = { isDown: true, charges: 0 };
  const { grid, order, saved } = await orders(async ({ entity }) => {
    const next = { a: 'b', b: 'c' }[entity.id];
    if (next !== undefined) return entity.get(Order, next).runNow().then(() => 'paid'); // prettier-ignore
    await entity.once('charge', () => (service.charges += 1));
    return service.isDown ? fail() : 'charged';
  });
  await order.run();
  await grid.advance(60_000);
  await grid.restart();
  await grid.advance(2 * DAY);
  service.isDown = false;
  await grid.retryAll();
  await grid.advance(20_000);
  expect([await saved(), service.charges]).toEqual(['paid', 1]);
});

it('refuses a changed payload with both payloads, also after a restart', async () => {
  const { grid, order, debited } = await orders(({ number, debit }) => (number === 1 ? debit(100).then(() => fail()) : debit(120)));
  await order.run();
  await grid.advance(100);
  await grid.restart();
  await grid.advance(60_000);
  expect(await grid.setAside()).toMatchObject([{ error: expect.stringContaining("'debit' with 120, but an earlier try asked account/a 'debit' with 100, which has the reply 100") }]); // prettier-ignore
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
