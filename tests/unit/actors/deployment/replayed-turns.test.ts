import { expect, it } from 'vitest';
import { z } from 'zod';

import { ask, defineActor, type Entity, protocol, Refusal, tell } from '#sdk/actors.ts';
import { deployForTest } from '#tests/support/test-deployment.ts';

/** What a retry takes over from its earlier tries, and what it may do anew. */

const Input = z.object({ items: z.array(z.object({ id: z.string().default(() => crypto.randomUUID()) }).readonly()).optional() });
const Service = protocol('service', { get: ask<string, string>(), next: ask<void, number>(), take: ask<'idle' | 'saved' | 'later'>() });
const Job = protocol('job', { run: tell(Input), runNow: ask(Input), add: ask<number>(), read: ask<void, unknown>() });

interface Try {
  readonly entity: Entity<number>;
  readonly input: z.infer<typeof Input>;
  /** From 1. */
  readonly number: number;
  readonly service: ReturnType<typeof serviceOf>;
  /** The entity's memory, with the state that its `start` has read. */
  readonly memory: { total: number; currency?: string };
  readonly pause: (ms: number) => Promise<void>;
}

const serviceOf = (entity: Entity<number>) => entity.get(Service, 's');

function fail(error: unknown = new Error('the mail service is down')): never {
  throw error;
}

async function jobs(work: (given: Try) => Promise<unknown>) {
  const results: unknown[] = [];
  let tries = 0;
  let takes = 0;
  const service = defineActor({
    protocol: Service,
    start: (_, entity: Entity<number>) => ({
      get: (name) => Promise.resolve(name),
      next: () => entity.save((entity.state ?? 0) + 1).then(() => entity.state ?? 0),
      async take(how) {
        if (how !== 'idle') await entity.save(1);
        if ((takes += 1) === 1) throw new Refusal('SLOW_DOWN', 'no tokens', how === 'later' ? { retryAfterMs: 100 } : {});
      },
    }),
  });
  const job = defineActor({
    protocol: Job,
    start(context, entity: Entity<number>) {
      const memory = { total: entity.state ?? 0 };
      const pause = (ms: number) => new Promise<void>((resolve) => context.after(ms, resolve));
      // Unlike an async handler, this lets the timers of `pause` fire.
      const run = (input: Try['input']) =>
        context.answerLater<void>((reply) =>
          context.pipe(work({ entity, input, number: (tries += 1), service: serviceOf(entity), memory, pause }), (result) => {
            results.push(result.ok ? result.value : fail(result.error));
            reply.resolve();
          }),
        );
      return { run, runNow: run, add: (n) => entity.save((memory.total += n)), read: () => entity.state };
    },
  });
  const grid = await deployForTest({ service, job });
  return { grid, job: grid.get(Job, 'a'), results };
}

it.each([false, true])('gives a race the same winner although its branches ask at different times; restart: %s', async (restarts) => {
  const { grid, job, results } = await jobs(async ({ entity, number, service, pause }) => {
    const slow = entity.once('slow', () => pause(500)).then(() => 'slow');
    const fast = pause(50)
      .then(() => service.get('a'))
      .then(() => entity.once('fast', () => 'fast'));
    const winner = await Promise.race([slow, fast]);
    await Promise.all([slow, fast]);
    return number === 1 ? fail() : winner;
  });
  await job.run({});
  await grid.advance(650);
  if (restarts) await grid.restart();
  await grid.advance(3_000);
  expect(results).toEqual(['fast']);
});

it('does not swap the replies of equal asks between branches of different lengths', async () => {
  const { grid, job, results } = await jobs(async ({ entity, number, service, pause }) => {
    const ann = entity.once('ann', () => pause(500)).then(() => service.next());
    const bob = entity.once('bob', () => 1).then(() => entity.once('bob again', () => 1)).then(() => service.next()); // prettier-ignore
    const numbers = await Promise.all([ann, bob]);
    return number === 1 ? fail() : numbers;
  });
  await job.run({});
  await grid.advance(3_000);
  expect(results).toEqual([[2, 1]]);
});

it.each([
  ['nothing else', 0, 1_000],
  ['a timer', 50_000, 7_000],
])('completes a retry that asks in another order while its worker waits for %s', async (_, timerMs, ms) => {
  const { grid, job, results } = await jobs(async ({ number, service, pause }) => {
    void pause(timerMs);
    const replies = [];
    for (const name of number === 1 ? ['a', 'b', 'c'] : ['c', 'b', 'a']) replies.push(await service.get(name));
    return number === 1 ? fail() : replies;
  });
  await job.run({});
  await grid.advance(ms);
  expect(results).toEqual([['c', 'b', 'a']]);
});

it.each([false, true])('gives each try the same random default; after a turn without steps: %s', async (hadPlainTurn) => {
  let charged: unknown;
  const { grid, job, results } = await jobs(async ({ entity, input: { items }, number }) => {
    if (items === undefined || items.length > 1) return 'plain';
    await entity.once('charge', () => void (charged = items));
    return number < 4 ? fail() : items;
  });
  if (hadPlainTurn) await job.runNow({ items: [{}, {}] } as never);
  await job.run({ items: [{}] } as never);
  await grid.advance(10_000);
  expect(results.at(-1)).toEqual([{ id: expect.any(String) }]);
  expect(results.at(-1)).toEqual(charged);
});

it('continues a crashed call from its steps if it is repeated with its key', async () => {
  let charges = 0;
  const { grid, job, results } = await jobs(({ entity, number }) =>
    entity.once('charge', () => (charges += 1)).then((receipt) => (number < 3 ? fail() : receipt)),
  );
  const call = (input = {}) => job.runNow(input, { idempotencyKey: 'k' });
  await expect(call()).rejects.toMatchObject({ code: 'ACTOR_CRASHED', fix: expect.stringContaining('idempotency key k') });
  await expect(call({ items: [] })).rejects.toMatchObject({ code: 'CONFLICT' });
  await expect(call()).rejects.toMatchObject({ code: 'ACTOR_CRASHED' });
  await grid.restart();
  await call();
  await call();
  expect([results, charges]).toEqual([[1], 1]);
});

it.each([
  ['idle', 0],
  ['later', 0],
  ['saved', 1],
] as const)('asks again after a refusal, unless that has taken effect: %s', async (how, setAside) => {
  const { grid, job } = await jobs(({ service }) => service.take(how));
  await job.run({});
  await grid.advance(60_000);
  expect(await grid.setAside()).toHaveLength(setAside);
});

it('replays a refusal from which the turn has gone on', async () => {
  const { grid, job, results } = await jobs(async ({ number, service }) => {
    const taken = await service.take('idle').then(() => 'taken', () => service.next()); // prettier-ignore
    return number === 1 ? fail() : taken;
  });
  await job.run({});
  await grid.advance(3_000);
  expect(results).toEqual([1]);
});

it('lets a retry fill the cache that its entity has lost', async () => {
  const { grid, job, results } = await jobs(async ({ number, service, memory }) => {
    memory.currency ??= await service.get('currency');
    const tax = await service.get(`tax ${Math.min(number, 2)}`);
    return number === 2 ? fail() : [memory.currency, tax];
  });
  await Promise.all([job.run({}), job.run({})]);
  await grid.advance(3_000);
  expect(results.at(-1)).toEqual(['currency', 'tax 2']);
});

it('lets a retry leave out a read that the module has cached', async () => {
  let currency: string | undefined;
  const { grid, job, results } = await jobs(async ({ number, service }) => {
    currency ??= await service.get('currency');
    return number === 1 ? fail() : currency;
  });
  await job.run({});
  await grid.advance(3_000);
  expect(results).toEqual(['currency']);
});

it('does not commit a stale step that has read the state through a variable', async () => {
  const { grid, job } = await jobs(async ({ entity, number, memory }) => {
    const total = await entity.once('add', () => memory.total + 1).catch(() => -1);
    return number <= 5 ? fail() : entity.save(total);
  });
  await job.read();
  await job.run({});
  await job.add(100);
  await grid.retryAll();
  await grid.advance(60_000);
  expect([await job.read(), await grid.setAside()]).toMatchObject([
    100,
    [{ error: expect.stringContaining("'add' may depend on a state") }],
  ]);
});

it.each<[string, (given: Try) => Promise<unknown>]>([
  ['leaves out an ask', ({ number, service }) => (number === 1 ? service.next().then(() => fail()) : Promise.resolve())],
  ['changes an ask', ({ entity, number }) => entity.get(Job, 'b').add(number).then(() => number === 1 && fail())], // prettier-ignore
  ['has a stale step', ({ entity, number }) => entity.once('charge', () => 1).then(() => number <= 5 && fail())],
])('completes a message that %s only with `force`', async (_, work) => {
  const { grid, job, results } = await jobs(work);
  await job.run({});
  await job.add(1);
  for (const force of [false, true]) {
    const [message] = await grid.setAside();
    await grid.retry(message?.number ?? 0, { force });
    await grid.advance(60_000);
    expect(await grid.setAside()).toHaveLength(force ? 0 : 1);
  }
  expect(results).not.toEqual([]);
});
