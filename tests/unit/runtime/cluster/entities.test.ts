import { expect, it } from 'vitest';

import { MailboxFull } from '#runtime/actor/errors.ts';
import { partitionOfEntity } from '#runtime/cluster/assignment.ts';
import type { EntityStore } from '#runtime/cluster/cluster-store.ts';
import { hostEntities } from '#runtime/cluster/entities.ts';
import type { EntityHost } from '#runtime/cluster/entity-host.ts';
import { createMemoryCluster } from '#runtime/cluster/memory/memory-cluster.ts';
import { withSystem, type Stage } from '#tests/support/actors.ts';
import { counterActor, type Note } from '#tests/support/counter-entity.ts';

interface Scene extends Stage {
  readonly entities: EntityHost;
  /** The notes that the counters have handled. */
  readonly notes: (Note & { readonly id: string })[];
  readonly database: { isDown: boolean };
}

/** Runs a test with counter entities in a single partition. */
async function play(scene: (scene: Scene) => Promise<void>): Promise<void> {
  await withSystem(async (stage) => {
    const { entities: real } = createMemoryCluster(stage.host.clock, 1);
    const database = { isDown: false };
    const notes: Scene['notes'] = [];
    const store: EntityStore = {
      ...real,
      async claim(key, epoch) {
        if (database.isDown) throw new Error('the database is offline');
        return real.claim(key, epoch);
      },
    };
    const entities = hostEntities({
      system: stage.system,
      kind: 'counter',
      actor: counterActor((id, note) => notes.push({ id, ...note })),
      store,
      timersOf: () => ({ set: async () => null, cancel: async () => false }),
      partitions: 1,
      idleMs: 1_000_000,
    });
    await entities.activate(new Map([[partitionOfEntity('any', 1), 1]]));
    await scene({ ...stage, entities, notes, database });
  });
}

it('an unknown message is refused, and does not stop the entities', async () => {
  await play(async ({ host, entities, notes }) => {
    expect(() => entities.tell('one', 'unheard of', null)).toThrow("no tell 'unheard of'");
    entities.tell('one', 'note', { sender: 'a', n: 1 });
    await host.settle();
    expect(notes).toMatchObject([{ id: 'one', n: 1 }]);
  });
});

it.each(['a/b', '$1', ''])('an entity may be called %o', async (id) => {
  await play(async ({ host, entities, notes }) => {
    entities.tell(id, 'note', { sender: 'a', n: 1 });
    await host.settle();
    expect(notes).toMatchObject([{ id, n: 1 }]);
  });
});

it('entities receive messages again after thousands of them have failed', async () => {
  await play(async ({ host, entities, notes, database, takeCrashes }) => {
    database.isDown = true;
    for (let n = 0; n <= 1_000; n++) entities.tell(`counter-${n}`, 'note', { sender: 'a', n: 1 });
    await host.advance(1_000);
    database.isDown = false;
    await host.advance(10_000);
    expect(takeCrashes().some(({ path }) => path === '/entities-counter')).toBe(true);
    notes.length = 0;
    entities.tell('counter-7', 'note', { sender: 'a', n: 2 });
    await host.settle();
    expect(notes).toMatchObject([{ id: 'counter-7', n: 2 }]);
  });
});

it('a handover completes even if the supervisor of the entities fails during it', async () => {
  await play(async ({ host, entities, database, takeCrashes }) => {
    database.isDown = true;
    for (let n = 0; n <= 1_000; n++) entities.tell(`counter-${n}`, 'note', { sender: 'a', n: 1 });
    let outcome = 'waits';
    void entities.deactivate([0], 'handed-off').then(() => (outcome = 'done'));
    await host.advance(20_000);
    expect(takeCrashes().some(({ path }) => path === '/entities-counter')).toBe(true);
    expect(outcome).toBe('done');
  });
});

it('partitions are not handed over while their entities cannot be told to stop', async () => {
  await play(async ({ host, entities, notes }) => {
    entities.tell('one', 'note', { sender: 'a', n: 1 });
    while (entities.tell('nobody', 'note', { sender: 'a', n: 1 }) === 'accepted');
    await expect(entities.deactivate([0], 'handed-off')).rejects.toThrow(MailboxFull);
    await host.advance(1_000);
    expect(notes).toContainEqual(expect.objectContaining({ id: 'one', n: 1 }));
    const handedOff = entities.deactivate([0], 'handed-off');
    await host.advance(1_000);
    await handedOff;
  });
});
