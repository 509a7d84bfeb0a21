import { expect, it } from 'vitest';

import type { DueTimer, TimerStore } from '#runtime/cluster/cluster-store.ts';
import type { EntityHost } from '#runtime/cluster/entity-host.ts';
import { createMemoryCluster } from '#runtime/cluster/memory/memory-cluster.ts';
import { runTimers } from '#runtime/cluster/timers.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

const POLL_MS = 100;

it('hundreds of failing timers wait for the next poll, and do not block later ones', async () => {
  const host = virtualHost(1);
  const { store, timers: real } = createMemoryCluster(host.clock, 1);
  const epochs = await store.takeOver(
    await store.join({ id: 'a', address: 'a', host: 'a', publicKey: '', weight: 1, reach: { rank: 1, peers: [] } }, 60_000),
    [0],
  );
  for (let n = 0; n <= 300; n++) {
    const entity = { kind: 'counter', id: n === 300 ? 'sound' : `broken-${n}`, partition: 0 };
    await real.set({ entity, timer: 'due', inMs: n, payload: new Uint8Array() }, epochs.get(0) ?? 0);
  }
  await host.advance(1_000);

  let polls = 0;
  const timers: TimerStore = {
    ...real,
    async due(...wanted): Promise<readonly DueTimer[]> {
      polls += 1;
      // A loop without a pause would never end.
      return polls > 1_000 ? [] : real.due(...wanted);
    },
  };
  const fired: string[] = [];
  const counters: EntityHost = {
    activate: async () => undefined,
    deactivate: async () => undefined,
    tell: () => 'accepted',
    async ask(id) {
      if (id !== 'sound') throw new Error('the entity is broken');
      fired.push(id);
    },
  };
  const runner = runTimers({
    host,
    store: timers,
    hosts: new Map([['counter', counters]]),
    owned: () => epochs,
    onFailure: () => undefined,
    pollMs: POLL_MS,
  });
  await host.advance(10 * POLL_MS);
  runner.stop();
  expect(fired).toEqual(['sound']);
  // A full batch is followed by the rest at once.
  expect(polls).toBeLessThanOrEqual(20);
});
