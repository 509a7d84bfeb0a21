import { expect, it } from 'vitest';

import { ask, defineActor, type Entity, protocol, Refusal, tell, type TimerDue } from '#sdk/actors.ts';
import type { TestDeploymentOptions } from '#sdk/testing.ts';
import { deployForTest } from '#tests/support/test-deployment.ts';

const MINUTE = 60_000;
const Poller = protocol('poller', {
  begin: ask<{ ms: number; repeat?: boolean }>(),
  end: ask(),
  note: tell<number>(),
  visit: ask(),
  read: ask<void, number[]>(),
  timerDue: ask<TimerDue>(),
});

/** Its timers and tells fail while the service is down. */
async function pollers(options?: TestDeploymentOptions) {
  const service = { isDown: true, tries: [] as number[], asksOther: false, otherRefuses: false };
  const actor = defineActor({
    protocol: Poller,
    start(context, entity: Entity<number[]>) {
      const done = entity.state ?? [];
      async function work(n: number): Promise<void> {
        service.tries.push(context.clock.wall());
        if (service.asksOther) await entity.get(Poller, 'other').visit();
        if (service.isDown) throw new Error('the service is down');
        done.push(n);
        await entity.save(done);
      }
      return {
        begin: ({ ms, repeat = false }) => entity.setTimer('poll', ms, { repeat }),
        end: () => entity.cancelTimer('poll'),
        note: work,
        timerDue: () => work(0),
        visit() {
          if (service.otherRefuses) throw new Refusal('CLOSED', 'not now');
          done.push(1);
          return entity.save(done);
        },
        read: () => done,
      };
    },
  });
  const grid = await deployForTest({ actor }, options);
  const gaps = (): number[] => service.tries.slice(1).map((at, n) => at - (service.tries[n] ?? 0));
  return { grid, service, gaps, poller: grid.get(Poller, 'a') };
}

it('retries a timer for an hour without delaying other messages, and then sets it aside', async () => {
  const { grid, service, gaps, poller } = await pollers();
  await poller.begin({ ms: 500 });
  await grid.advance(59 * MINUTE);
  expect(await poller.read(undefined, { timeoutMs: 50 })).toEqual([]);
  expect(await grid.entity('poller', 'a')).toMatchObject({ timers: [{ name: 'poll', crashes: service.tries.length }], setAside: [] });
  await grid.advance(2 * MINUTE);
  expect([Math.round(Math.min(...gaps()) / 100), Math.round(Math.max(...gaps()) / 100)]).toEqual([2, 100]);
  expect(await grid.setAside()).toMatchObject([{ message: 'timerDue', error: 'the service is down' }]);
  service.isDown = false;
  expect(await grid.retryAll()).toEqual({ retried: 1, left: 0 });
  expect(await poller.read()).toEqual([0]);
});

it('does not repeat the asks of a retried timer, also after a restart', async () => {
  const { grid, service, poller } = await pollers();
  service.asksOther = true;
  await poller.begin({ ms: 0 });
  await grid.advance(MINUTE);
  await grid.restart();
  service.isDown = false;
  await grid.advance(MINUTE);
  expect([await poller.read(), await grid.get(Poller, 'other').read()]).toEqual([[0], [1]]);
});

it('keeps state, a waiting tell, a timer and an idempotency key over a restart', async () => {
  const { grid, service, poller } = await pollers({ retryForSeconds: 600 });
  await poller.visit(undefined, { idempotencyKey: 'once' });
  await poller.begin({ ms: 10 * MINUTE });
  await poller.note(7);
  await grid.restart();
  service.isDown = false;
  await grid.advance(11 * MINUTE);
  await poller.visit(undefined, { idempotencyKey: 'once' });
  expect(await poller.read()).toEqual([1, 7, 0]);
});

it('cancels a timer that is being retried', async () => {
  const { grid, service, poller } = await pollers();
  await poller.begin({ ms: 0 });
  await grid.advance(MINUTE);
  await poller.end();
  service.isDown = false;
  await grid.advance(MINUTE);
  expect(await poller.read()).toEqual([]);
});

it('keeps a repeating timer through any outage, and ends it when it is cancelled', async () => {
  const { grid, service, gaps, poller } = await pollers({ retryForSeconds: 10 });
  await expect(poller.begin({ ms: 99, repeat: true })).rejects.toThrow('every 100 ms at most');
  await poller.begin({ ms: 2_000, repeat: true });
  await grid.advance(MINUTE);
  await grid.restart();
  service.isDown = false;
  await grid.advance(20_000);
  expect(Math.max(...gaps())).toBeLessThan(2_100);
  expect(await grid.entity('poller', 'a')).toMatchObject({ timers: [{ everyMs: 2_000 }], setAside: [] });
  await poller.end();
  await grid.advance(MINUTE);
  expect(await poller.read()).toHaveLength(10);
});

it('does not keep a repeating timer on the recorded refusal of another entity', async () => {
  const { grid, service, poller } = await pollers();
  Object.assign(service, { isDown: false, asksOther: true, otherRefuses: true });
  await poller.begin({ ms: 1_000, repeat: true });
  await grid.advance(10_000);
  service.otherRefuses = false;
  await grid.advance(2_000);
  expect(await poller.read()).toContain(0);
});

it('retries a tell for the time of its deployment, ahead of later messages', async () => {
  const { grid, service, poller } = await pollers({ retryForSeconds: 120 });
  await Promise.all([poller.note(1), poller.note(2)]);
  await grid.advance(3 * MINUTE);
  service.isDown = false;
  expect([await poller.read(), await grid.setAside()]).toMatchObject([[2], [{ payload: '1' }]]);
});

it('tries a tell five times by default, and shows it although its entity is not stored', async () => {
  const { grid, service, poller } = await pollers();
  await poller.note(1);
  await grid.advance(MINUTE);
  expect([service.tries.length, (await grid.entity('poller', 'a')).setAside.length]).toEqual([5, 1]);
});

it('retries more than a page of messages in their order', async () => {
  const { grid, service, poller } = await pollers({ retryForSeconds: 0 });
  const others = Array.from({ length: 199 }, (_, n) => grid.get(Poller, String(n)).note(n));
  await Promise.all([poller.note(1), ...others]);
  await Promise.all([poller.note(2), poller.note(3)]);
  await grid.advance(5_000);
  service.isDown = false;
  expect(await grid.retryAll()).toEqual({ retried: 202, left: 0 });
  expect([await poller.read(), await grid.setAside()]).toEqual([[1, 2, 3], []]);
});
