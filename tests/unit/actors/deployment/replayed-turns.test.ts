import { expect, it } from 'vitest';

import type { Entity } from '#sdk/actors.ts';
import { fail, Job, jobs, serials, type Try } from '#tests/support/retried-job.ts';

/** What a retry takes over from its earlier tries, and what it may do anew. */

const DAY = 86_400_000;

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

it.each<[string, (given: Try) => Promise<unknown>]>([
  ['a step after a long wait', ({ entity, pause }) => pause(8_000).then(() => entity.once('fast', () => 1))],
  ['a failed step', ({ entity, pause }) => pause(8_000).then(() => entity.once('fast', () => fail()))],
  ['a timer', ({ pause }) => pause(8_000)],
  ['an ask that has timed out', ({ service }) => service.hang(undefined, { timeoutMs: 100 })],
])('gives a race the same winner if that is %s', async (_, fast) => {
  const { grid, job, results } = await jobs(async (given) => {
    const { entity, number, pause } = given;
    const slow = entity.once('slow', () => pause(10_000)).then(() => 'slow');
    const winner = await Promise.race([slow, fast(given).then(() => 'fast', () => 'failed')]); // prettier-ignore
    await slow;
    const mailed = await entity.once('mail', () => winner);
    return number === 1 ? fail() : { winner, mailed };
  });
  await job.run({});
  await grid.advance(11_000);
  await grid.restart();
  await grid.advance(10_000);
  expect(results).toMatchObject([{ winner: expect.not.stringContaining('slow') }]);
  expect(results).toMatchObject([{ mailed: (results[0] as { winner: string }).winner }]);
});

it('does not let a timer overtake a step because the steps before it are skipped', async () => {
  const { grid, job, results } = await jobs(async ({ entity, number, pause }) => {
    const timer = entity.once('wait', () => pause(3_000)).then(() => pause(4_000));
    const step = pause(5_000).then(() => entity.once('step', () => 'step'));
    const winner = await Promise.race([timer.then(() => 'timer'), step]);
    await entity.once('mail', () => winner);
    return number === 1 ? fail() : winner;
  });
  await job.run({});
  await grid.advance(15_000);
  expect(results).toEqual(['step']);
});

it('keeps a replayed step behind a timer of Node that has won against it', async () => {
  const ended = Promise.withResolvers<unknown>();
  const { grid, job } = await jobs(async ({ entity, number }) => {
    const mailed = Promise.withResolvers<string>();
    const step = entity.once('slow', () => mailed.promise);
    const winner = await Promise.race([step, new Promise((resolve) => void setTimeout(resolve, 100, 'timer'))]);
    await entity.once('mail', () => mailed.resolve('step'));
    await step;
    return number === 1 ? fail() : ended.resolve(winner);
  });
  await job.run({});
  await expect
    .poll(() => grid.advance(500).then(() => Promise.race([ended.promise, Promise.resolve('open')])), { timeout: 20_000 })
    .toBe('timer');
});

it.each(['Node', 'the actor'])('completes a retry whose branches have swapped their timers of %s', async (owner) => {
  const { grid, job, results } = await jobs(async ({ number, service, pause }) => {
    const wait = owner === 'Node' ? (ms: number) => new Promise((resolve) => void setTimeout(resolve, ms)) : pause;
    void pause(DAY);
    const delays = number === 1 ? [1, 100] : [100, 1];
    const replies = await Promise.all(['lamp', 'desk'].map((item, n) => wait(delays[n] ?? 0).then(() => service.get(item))));
    return number === 1 ? fail() : replies;
  });
  await job.run({});
  await expect.poll(() => grid.advance(100).then(() => results), { timeout: 20_000 }).toEqual([['lamp', 'desk']]);
});

it('gives a retry the result of a step for which its first try has timed out', async () => {
  const slow = Promise.withResolvers<string>();
  const { grid, job, results } = await jobs(({ entity, pause }) =>
    Promise.race([entity.once('slow', () => slow.promise), pause(100).then(() => fail())]),
  );
  await job.run({});
  await grid.advance(500);
  slow.resolve('done');
  await grid.advance(3_000);
  expect(results).toEqual(['done']);
});

it.each([
  ['completes', 'get', ['tax']],
  ['fails at its time limit', 'post', []],
] as const)('%s if a retry leaves out a concurrent `%s` while its worker waits for a timer', async (_, message, expected) => {
  const { grid, job, results } = await jobs(async ({ entity, number, service, pause }) => {
    const both = Promise.all([number === 1 && service[message]('promise'), entity.once('tax', () => pause(100).then(() => 'tax'))]);
    const winner = await Promise.race([both.then(([, tax]) => tax), pause(DAY).then(() => 'timeout')]);
    return number === 1 ? fail() : winner;
  });
  await job.add(1);
  await job.run({});
  await grid.advance(61_000);
  const cause = expected.length === 0 ? /time limit.*ended before the step 'tax'/s : /mail service/;
  expect([results, (await grid.entity('job', 'a')).lastCrash?.error]).toEqual([expected, expect.stringMatching(cause)]);
});

it('takes the same fallback after its step was interrupted', async () => {
  const { grid, job, results } = await jobs(({ entity, number }) =>
    entity
      .once('primary', () => (number === 1 ? fail() : 'primary'))
      .catch(() => entity.once('fallback', () => (number === 1 ? new Promise(() => {}) : 'fallback'))),
  );
  await job.run({});
  await grid.advance(100);
  await grid.restart();
  await grid.advance(3_000);
  expect(results).toEqual(['fallback']);
});

it('runs a failed step again if its fallback has failed too', async () => {
  const { grid, job, results } = await jobs(({ entity, number }) =>
    entity.once('primary', () => (number === 1 ? fail() : 'primary')).catch(() => entity.once('fallback', () => fail())),
  );
  await job.run({});
  await grid.advance(3_000);
  expect(results).toEqual(['primary']);
});

it('runs no step twice whose result does not fit into the same report as the others', async () => {
  let runs = 0;
  const { job, results } = await jobs(({ entity }) =>
    Promise.all(Array.from({ length: 12 }, (_, n) => entity.once(String(n), () => ((runs += 1), 'x'.repeat(200_000))))),
  );
  await job.runNow({});
  expect([results.length, runs]).toEqual([1, 12]);
});

it.each(['promise', 'callback'] as const)('does not take an ask for a read if its handler has left a %s', async (how) => {
  const { grid, job } = await jobs(async ({ number, service }) => number === 1 && service.post(how).then(() => fail()));
  await job.run({});
  await grid.advance(5_000);
  expect(await grid.setAside()).toMatchObject([{ error: expect.stringContaining("has left out the ask of service/s 'post'") }]);
});

it.each(['text', 1, [1, 2], [3, 4]])('gives each try the same output of a random transform of %j', async (payload) => {
  const seen: unknown[] = [];
  const { grid, job } = await jobs(async ({ entity, input, number }) => {
    seen.push(input);
    await entity.once('charge', () => 1);
    return number === 1 && fail();
  });
  serials.last = Array.isArray(payload) && payload[0] === 1 ? 1 : 0;
  await job.stamp(payload as never);
  await grid.advance(3_000);
  expect(seen).toEqual([seen[0], seen[0]]);
});

it('fails a retry whose random output of a schema cannot be stored', async () => {
  const { grid, job, results } = await jobs(({ entity, number }) => entity.once('charge', () => 1).then(() => number === 1 && fail()));
  await job.stamp(true as never);
  await grid.advance(5_000);
  expect([results, await grid.setAside()]).toMatchObject([[], [{ error: expect.stringContaining("the schema's output differs") }]]);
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
  ['a timer', 50_000, 1_000],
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

class Ledger {
  readonly #total: number;

  constructor(total: number) {
    this.#total = total;
  }

  plus(amount: number): number {
    return this.#total + amount;
  }
}

class Client {
  readonly fee = 1;

  charge(): number {
    return this.fee;
  }
}

const getterOf = (value: number) => () => value;
const totalOf = (entity: Entity<number>): number => entity.state ?? 0;

it.each<[string, (given: Try) => () => number]>([
  ['nothing', () => () => 1],
  ['its payload', ({ input }) => () => input.items?.length ?? 1], // prettier-ignore
  ['the id of its turn', ({ entity }) => () => Math.sign(entity.turnId.length)], // prettier-ignore
  [
    'a word in a string',
    ({ memory }) => ((total) => (total() < 0 ? fail() : () => Math.sign({ memory: 'memory' }.memory.length)))(() => memory.total),
  ],
  ['an index', ({ memory }) => ((key: 'currency') => ((memory[key] = 'E'), () => memory[key]?.length ?? 0))('currency')],
  [
    'a client',
    () =>
      (
        (client) => () =>
          client.charge()
      )(new Client()),
  ],
  ['another part of the memory', ({ memory }) => ((memory.currency = 'E'), () => memory.currency?.length ?? 0)],
])('replays a step that uses %s, although other turns have changed the state', async (_, computeOf) => {
  const { grid, job } = await jobs(async (given) => {
    const total = totalOf(given.entity) + (await given.entity.once('add', computeOf(given)));
    return given.number <= 5 ? fail() : given.entity.save(total);
  });
  await job.run({});
  await job.add(100);
  await grid.retryAll();
  expect(await job.read()).toBe(101);
});

it.each<[string, (given: Try) => () => number]>([
  ['a variable of `start`', ({ memory }) => () => memory.total + 1], // prettier-ignore
  ['a variable of an earlier turn', ({ entity, memory }) => () => (memory.lazy ??= totalOf(entity)) + 1], // prettier-ignore
  ['a closure', ({ entity }) => ((get) => () => get() + 1)(getterOf(totalOf(entity)))], // prettier-ignore
  ['a private field', ({ entity }) => ((ledger) => () => ledger.plus(1))(new Ledger(totalOf(entity)))], // prettier-ignore
  ['the choice of its function', ({ entity }) => (totalOf(entity) > 0 ? () => 101 : () => 1)],
  ['a bound method', ({ entity }) => Ledger.prototype.plus.bind(new Ledger(totalOf(entity)), 1)],
])('does not commit a stale step that has read the state through %s', async (_, computeOf) => {
  const { grid, job } = await jobs(async (given) => {
    const total = await given.entity.once('add', computeOf(given)).catch(() => -1);
    return given.number <= 5 ? fail() : given.entity.save(total);
  });
  await job.add(0);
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
  ['has a stale step', ({ entity, number }) => entity.once('charge', () => entity.state).then(() => number <= 5 && fail())],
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
