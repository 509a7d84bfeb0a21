import { expect, it } from 'vitest';

import { isCollected } from '#tests/support/is-collected.ts';
import { openPair } from '#tests/support/link-pair.ts';

it('an open session retains neither its handshake nor its hello', async () => {
  const held: WeakRef<object>[] = [];
  const pair = openPair({
    // Only the handshake refers to the timer of its deadline, which it starts during `dial`.
    connect({ host: { scheduler }, dial }) {
      const after = scheduler.after.bind(scheduler);
      scheduler.after = (ms, run) => {
        const timer = after(ms, run);
        held.push(new WeakRef(timer));
        return timer;
      };
      const { client } = dial();
      scheduler.after = after;
      return client;
    },
    server: {
      onSession(session, hello) {
        held.push(new WeakRef(hello as object));
        session.onMessage(() => undefined);
      },
    },
  });
  await pair.host.advance(60_000);
  expect(pair.client.state()).toBe('open');
  expect(held.length).toBeGreaterThan(1);
  expect(await Promise.all(held.map(isCollected))).not.toContain(false);
});
