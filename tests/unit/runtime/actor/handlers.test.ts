import { describe, expect, it } from 'vitest';

import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import { protocol, tell } from '#runtime/actor/protocol.ts';
import { withSystem } from '#tests/support/actors.ts';

const Meter = protocol('meter', { one: tell<number>(), two: tell<number>(), three: tell<number>(), four: tell<number>(), crash: tell() });
type MeterHandlers = Handlers<typeof Meter>;

const KINDS = ['one', 'two', 'three', 'four'] as const;
const boom = (): never => {
  throw new Error('boom');
};

describe('a message', () => {
  it.each(KINDS)('reaches its handler in order when most messages are of kind %s', async (often) => {
    await withSystem(async ({ host, system }) => {
      const seen: string[] = [];
      const sent: string[] = [];
      const handler = (kind: string) => (n: number) => void seen.push(`${kind}${n}`);
      const start = (): MeterHandlers => ({
        one: handler('one'),
        two: handler('two'),
        three: handler('three'),
        four: handler('four'),
        crash: boom,
      });
      const ref = system.spawn({ id: 'a', restart: 'permanent', actor: defineActor<typeof Meter>({ protocol: Meter, start }) });
      for (let n = 0; n < 400; n++) {
        const kind = n % 5 === 0 ? (KINDS[(n / 5) % KINDS.length] ?? often) : often;
        ref[kind](n);
        sent.push(`${kind}${n}`);
        if (n % 7 === 0) await host.settle();
      }
      await host.settle();
      expect(seen).toEqual(sent);
    });
  });

  it('reaches the handlers of the current incarnation', async () => {
    await withSystem(async ({ host, system, takeCrashes }) => {
      const counts: number[] = [];
      const start = (): MeterHandlers => {
        const incarnation = counts.push(0) - 1;
        const count = (): void => void (counts[incarnation] = (counts[incarnation] ?? 0) + 1);
        return { one: count, two: count, three: count, four: count, crash: boom };
      };
      const ref = system.spawn({ id: 'a', restart: 'permanent', actor: defineActor<typeof Meter>({ protocol: Meter, start }) });
      for (let n = 0; n < 200; n++) ref.one(n);
      ref.crash();
      for (let n = 0; n < 100; n++) ref.one(n);
      await host.advance(1_000);
      expect(counts).toEqual([200, 100]);
      expect(takeCrashes()).toHaveLength(1);
    });
  });

  it('is recorded while the actor is being examined', async () => {
    await withSystem(async ({ host, system }) => {
      const ignore = (): void => undefined;
      const start = (): MeterHandlers => ({ one: ignore, two: ignore, three: ignore, four: ignore, crash: boom });
      const ref = system.spawn({ id: 'a', restart: 'permanent', actor: defineActor<typeof Meter>({ protocol: Meter, start }) });
      for (let n = 0; n < 200; n++) ref.one(n);
      await host.settle();
      void system.examine(ref, { timeoutMs: 100 });
      await host.settle();
      for (let n = 0; n < 3; n++) ref.one(n);
      const looked = system.examine(ref, { timeoutMs: 100 });
      await host.settle();
      expect((await looked).recent).toMatchObject([]);
      const again = system.examine(ref, { timeoutMs: 100 });
      await host.settle();
      expect((await again).recent).toMatchObject([{ message: 'one' }, { message: 'one' }, { message: 'one' }]);
    });
  });
});

describe('the object of handlers', () => {
  it('is `this` for the methods of a class, with every message', async () => {
    await withSystem(async ({ host, system }) => {
      class Counting implements MeterHandlers {
        total = 0;
        one(n: number): void {
          this.total += n;
        }
        two(): void {}
        three(): void {}
        four(): void {}
        crash(): void {}
      }
      const counting = new Counting();
      const ref = system.spawn({
        id: 'a',
        restart: 'permanent',
        actor: defineActor<typeof Meter>({ protocol: Meter, start: () => counting }),
      });
      for (let n = 0; n < 300; n++) ref.one(1);
      await host.settle();
      expect(counting.total).toBe(300);
    });
  });

  it('is not `this` for the functions of a plain object', async () => {
    await withSystem(async ({ host, system }) => {
      const seen = new Set<unknown>();
      function look(this: void): void {
        seen.add(this);
      }
      const start = (): MeterHandlers => ({ one: look, two: look, three: look, four: look, crash: boom });
      const ref = system.spawn({ id: 'a', restart: 'permanent', actor: defineActor<typeof Meter>({ protocol: Meter, start }) });
      for (let n = 0; n < 300; n++) ref.one(n);
      ref.two(1);
      await host.settle();
      expect([...seen]).toEqual([undefined]);
    });
  });
});
