import { expect, it } from 'vitest';

import { fail, Job, jobs, type Try } from '#tests/support/retried-job.ts';

/** Retries of turns that have handled a timeout or a failure, or whose steps no longer fit. */

const timed = <T>({ pause }: Try, work: Promise<T>, ms = 1_000): Promise<T> =>
  Promise.race([work, pause(ms).then(() => fail(new Error('timed out')))]);

/** Runs the tell until it has ended or is set aside. */
async function settled(work: (given: Try) => Promise<unknown>) {
  const all = await jobs(work);
  await all.job.run({});
  await all.grid.advance(70_000);
  return { ...all, errors: async () => (await all.grid.setAside()).map(({ error }) => error) };
}

it('repeats no timeout that only failed steps have followed', async () => {
  let sent = 0;
  const { results } = await settled(async (given) => {
    const send = () => (given.number === 1 ? given.pause(1_100).then(() => fail()) : (sent += 1));
    for (const name of ['first', 'second']) if (await timed(given, given.entity.once(name, send)).catch(() => 0)) return name;
    return given.pause(500).then(() => fail());
  });
  expect([results, sent]).toEqual([['first'], 1]);
});

it.each([
  ['does not depend on it', () => 'mail', 1],
  ['has other inputs without it', (isLate: boolean) => `mail ${isLate}`, 0],
])('leaves out a timeout that keeps crashing a turn, if the next step %s', async (_, textOf, completed) => {
  const { results } = await settled(async (given) => {
    const slow = given.entity.once('slow', () => given.pause(1_100).then(() => false));
    const isLate = await timed(given, slow).catch(() => true);
    const text = textOf(isLate);
    await Promise.all([slow, given.entity.once('mail', () => text)]);
    return isLate && fail();
  });
  expect(results).toHaveLength(completed);
});

it('never takes the other branch of a timeout that an effect has followed, whatever the length of its timer', async () => {
  const effects: string[] = [];
  const { results } = await settled(async (given) => {
    const { entity, number, pause } = given;
    const quote = entity.once('quote', () => pause(1_100).then(() => 'confirm'));
    const action = await timed(given, quote, 1_000 + 10 * number).catch(() => 'cancel');
    await Promise.all([quote, entity.once(action, () => effects.push(action))]);
    return number < 4 ? fail() : action;
  });
  expect([results, effects]).toEqual([['cancel'], ['cancel']]);
});

it('gives a new step its result in time while another branch replays its timers', async () => {
  const { results } = await settled(async (given) => {
    const { entity, number, pause } = given;
    const paying = entity
      .once('token', () => number === 1 && fail())
      .then(() =>
        timed(
          given,
          entity.once('charge', () => 'paid'),
        ),
      );
    const [paid] = await Promise.allSettled([paying, pause(3_000).then(() => entity.once('pack', () => 1))]);
    return paid.status === 'rejected' ? fail(new AggregateError([paid.reason])) : paid.value;
  });
  expect(results).toEqual(['paid']);
});

it('does not keep a timeout back for a step that runs again', async () => {
  const { grid, job, results } = await jobs(({ entity, number, pause }) =>
    Promise.race([entity.once('load', () => (number === 1 ? fail() : pause(5_000))), pause(1_000).then(() => 'default')]),
  );
  await job.run({});
  await grid.advance(2_000);
  expect(results).toEqual(['default']);
});

it('names the step for which a turn waits after its handler has ended', async () => {
  const { job } = await jobs((given) =>
    timed(
      given,
      given.entity.once('load', () => new Promise(() => {})),
    ).catch(() => 'default'),
  );
  await expect(job.runNow({}, { timeoutMs: 70_000 })).rejects.toThrow("the turn waits for the step 'load'");
});

it('does not run a failed step again after its lock was released, unless that is forced', async () => {
  const { grid, results, errors } = await settled(async ({ entity, number, service }) => {
    await entity.once('lock', () => 'locked');
    return entity.once('work', () => number === 1 && fail()).finally(() => service.next());
  });
  expect([results, await errors()]).toEqual([[], [expect.stringContaining("a retry gets the same failure of the step 'work'")]]);
  await grid.retry(1, { force: true });
  await grid.advance(30_000);
  expect(results).toEqual([false]);
});

it.each<[string, (given: Try) => Promise<unknown>]>([
  ['with the same kind of ask', () => Promise.resolve()],
  ['after a pause', ({ pause }) => pause(500)],
  ['after another branch has ended', ({ entity, pause }) => entity.once('other', () => pause(100))],
])('does not credit an account after its debit was refunded %s', async (_, beforeRefund) => {
  let credits = 0;
  const { errors } = await settled(async (given) => {
    const account = given.entity.get(Job, 'account');
    await account.add(-100);
    const credit = given.entity.once('credit', () => (given.number === 1 ? fail() : (credits += 1)));
    const [credited] = await Promise.allSettled([credit, beforeRefund(given)]);
    return credited.status === 'rejected' && account.add(100).then(() => fail(credited.reason));
  });
  expect([credits, await errors()]).toEqual([0, [expect.stringContaining("a retry gets the same failure of the step 'credit'")]]);
});

it.each(['in Promise.any', 'before a slow refund'])('does not run a step again that has failed %s', async (how) => {
  let credits = 0;
  await settled(async ({ entity, number, pause }) => {
    const move = (name: string, ms: number) => entity.once(name, () => pause(ms));
    await move('debit', 0);
    const credit = entity.once('credit', () => (number === 1 ? fail() : (credits += 1)));
    return (how === 'in Promise.any' ? Promise.any([credit, entity.once('backup', fail)]) : credit).catch(async (error: unknown) => {
      await Promise.race([move('refund', 500), pause(how === 'in Promise.any' ? 1_000 : 100)]);
      fail(error);
    });
  });
  expect(credits).toBe(0);
});

it('runs a failed step again although a pool has given its place to the next item', async () => {
  const { results, errors } = await settled(({ entity, number }) => {
    const add = (id: string) => entity.get(Job, id).add(1);
    const first = entity.once('first', () => number === 1 && fail());
    return Promise.all([add('c'), first, first.catch(() => {}).then(() => add('b'))]).then(() => 'done');
  });
  expect([results, await errors()]).toEqual([['done'], []]);
});

it('runs a failed step again that the turn has collected among steps of other kinds', async () => {
  const { results } = await settled(async ({ entity, number, service }) => {
    const errors: unknown[] = [];
    await entity.once('mail', () => number === 1 && fail()).catch((error: unknown) => errors.push(error));
    const sent = await service.next();
    return errors.length > 0 ? fail(new AggregateError(errors)) : sent;
  });
  expect(results).toEqual([1]);
});

it('keeps the class of a replayed failure', async () => {
  const { results } = await settled(async ({ entity, number }) => {
    class CardError extends Error {}
    const isDeclined = await entity.once('charge', () => fail(new CardError())).catch((error: unknown) => error instanceof CardError);
    await entity.once('invoice', () => 1);
    return number === 1 ? fail() : [isDeclined, new Error() instanceof CardError];
  });
  expect(results).toEqual([[true, false]]);
});

it('reads again after its message was set aside, if no effect has followed the read', async () => {
  const { grid, results } = await settled(async ({ entity }) => (await entity.get(Job, 'b').read()) ?? fail());
  await grid.get(Job, 'b').add(7);
  await grid.retryAll();
  await grid.advance(1_000);
  expect(results).toEqual([7]);
});

it('continues a crashed ask from its steps if the turn repeats it', async () => {
  let charges = 0;
  const { results } = await settled(({ entity, number }) => {
    if (entity.id === 'bank') return entity.once('charge', () => (charges += 1)).then(() => number === 2 && fail());
    const pay = () => entity.get(Job, 'bank').runNow({});
    return pay().catch(pay).then(pay);
  });
  expect([results.length, charges]).toEqual([3, 2]);
});

it('does not lose what a step has written into a variable', async () => {
  const { results, errors } = await settled(async ({ entity, number }) => {
    const order = { status: 'unpaid' };
    await entity.once('charge', () => void (order.status = 'paid'));
    return number === 1 ? fail() : order;
  });
  expect([results, await errors()]).toEqual([[], [expect.stringContaining('has changed `order.status`')]]);
});

it('runs no step for an item that an earlier try has handled under another name', async () => {
  const charged: string[] = [];
  const { errors } = await settled(async ({ entity, number }) => {
    for (const [n, who] of (number === 1 ? ['bob'] : ['ann', 'bob']).entries()) await entity.once(`charge ${n}`, () => charged.push(who));
    return number === 1 && fail();
  });
  expect([charged, await errors()]).toEqual([['bob'], [expect.stringContaining("has the inputs that 'charge 0' had")]]);
});

it('does not run a step again whose name follows from a state that has changed', async () => {
  let charges = 0;
  const { job } = await jobs(({ entity }) => entity.once(`invoice ${entity.state}`, () => (charges += 1)).then(() => fail()));
  const call = () => job.runNow({}, { idempotencyKey: 'k' });
  await expect(call()).rejects.toThrow('the mail service is down');
  await job.add(1);
  for (let n = 0; n < 2; n++) await expect(call()).rejects.toThrow("'invoice undefined' was not repeated");
  expect(charges).toBe(1);
});

it('completes a call with a stale step if it is repeated with `force`', async () => {
  const { job, results } = await jobs(({ entity, number }) =>
    entity.once('copy', () => entity.state ?? 0).then((copy) => (number === 1 ? fail() : copy)),
  );
  const call = (force: boolean) => job.runNow({}, { idempotencyKey: 'k', force });
  await expect(call(false)).rejects.toThrow('the mail service is down');
  await job.add(1);
  await expect(call(false)).rejects.toThrow('may depend on a state');
  await call(true);
  expect(results).toEqual([0]);
});

it('sends no other request under the id of a turn whose step has failed', async () => {
  const sent = new Set<string>();
  const { grid, job, errors } = await settled(({ entity }) =>
    entity.once('post', () => fail(sent.add(`${entity.turnId} ${entity.state}`))),
  );
  await job.add(1);
  await grid.retryAll();
  await grid.advance(70_000);
  expect([sent.size, await errors()]).toEqual([1, [expect.stringContaining('under this `turnId`')]]);
});
