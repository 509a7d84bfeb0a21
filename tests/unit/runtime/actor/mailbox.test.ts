import { describe, expect, it } from 'vitest';

import { Mailbox } from '#runtime/actor/mailbox.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { withSystem } from '#tests/support/actors.ts';
import { probeActor } from '#tests/support/probe-actor.ts';

describe('a mailbox', () => {
  it.each([1, 2, 9, 100])('holds %i messages besides the one being handled', async (capacity) => {
    await withSystem(async ({ host, system }) => {
      const log: string[] = [];
      const ref = system.spawn({ id: 'a', actor: probeActor({ log }), restart: 'permanent', mailbox: { capacity } });
      const { promise, resolve } = Promise.withResolvers<string>();
      ref.wait(promise);
      await host.settle();
      const notes = Array.from({ length: capacity }, (_, index) => String(index));
      for (const note of notes) expect(ref.note(note)).toBe('accepted');
      expect(ref.note('one too many')).toBe('full');
      resolve('first');
      await host.settle();
      expect(log).toEqual(['+a', 'a:first', ...notes.map((note) => `a:${note}`)]);
      expect(ref.note('fits again')).toBe('accepted');
    });
  });

  it.each([1, 2, 3, 4])('does what an array does (seed %i)', (seed) => {
    const random = seededRandom(seed);
    const mailbox = new Mailbox();
    const model: number[] = [];
    for (let step = 0; step < 2_000; step++) {
      const dice = random();
      if (dice < 0.5) expect(mailbox.shift()?.payload).toBe(model.shift());
      else {
        const end = dice < 0.9 ? 'push' : 'unshift';
        mailbox[end]({ name: 'note', payload: step, ask: null, trace: undefined, next: null });
        model[end](step);
      }
      expect(mailbox.length).toBe(model.length);
    }
  });
});
