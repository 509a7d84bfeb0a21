import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { createPostgresClusterStore } from '#runtime/cluster/postgres/cluster-store.ts';
import { realHost } from '#runtime/host.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { createMemoryDatabase, type MemoryDatabase } from '#store/memory/memory-store.ts';
import type { Pace } from '#store/memory/transaction.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';

import { type Databases, openDatabases } from './store-databases.ts';
import { type Seen, type Step, Teller } from './store-histories-teller.ts';
import { historyOf, ordersOf } from './store-histories.ts';

/** Seeds that are always the same, and as many that are new in each run; DIFFERENTIAL_FROM=seed begins there. */
const SLICE = Number(process.env['DIFFERENTIAL_COUNT'] ?? 5);
const given = process.env['DIFFERENTIAL_FROM'];
const fresh = given === undefined ? 1_000_000 + Math.floor(Math.random() * 1_000_000_000) : Number(given);
const ROUNDS = 60;
const LOOK = 5;
/** Commits that the memory can take back, to try another order. */
const HISTORY = 100;
/** How often the memory takes the steps of a round at once, each time with other pauses. */
const MIXTURES = 8;

let databases: Databases;
beforeAll(async () => {
  databases = await openDatabases();
});
afterAll(() => databases.close());

/** Lets others go first at every statement, row and commit, for so many turns as the seed says. */
function pauses(seed: number): Pace {
  const random = seededRandom(seed);
  return async () => {
    for (let turns = random() < 0.5 ? 0 : Math.floor(random() * 30); turns > 0; turns--) await Promise.resolve();
  };
}

/**
 * Plays one history on both stores, and compares every answer and then all that there is. Steps at once are taken at once by both; what comes
 * of that must be what the memory says to the same steps in some order.
 */
async function compare(seed: number): Promise<void> {
  const { orm, close } = await databases.fresh();
  try {
    const memory = createMemoryDatabase({ history: HISTORY });
    const connection = memory.connect(pauses(seed));
    const ours = new Teller(connection.store, connection.cluster(realHost().clock));
    const theirs = new Teller(createPostgresStore(orm), createPostgresClusterStore(orm.em.fork().getKysely<unknown>()));
    await ours.prepare();
    await theirs.prepare();
    for (const [n, { steps }] of historyOf(seed, ROUNDS).entries()) {
      const context = `DIFFERENTIAL_FROM=${seed}, round ${n}: ${steps.map(({ told }) => told).join(' | ')}`;
      const explained = (seen: Seen): Promise<Seen> => explain(steps, ours, memory, seen);
      for (const mixed of steps.length > 1 ? await mixtures(steps, ours, memory) : []) {
        const back = bookmark(ours, memory);
        expect(mixed.told, `${context}, at once in memory`).toEqual((await explained(mixed)).told);
        back();
      }
      // What answers do not show is looked at where it may depend on an order, and now and then.
      const seen = await theirs.atOnce(steps, steps.length > 1 || n % LOOK === 0 || n === ROUNDS - 1);
      expect((await explained(seen)).told, context).toEqual(seen.told);
    }
    expect(memory.busy).toEqual({ transactions: 0, lockedRows: 0 });
  } finally {
    await close();
  }
}

function bookmark(ours: Teller, memory: MemoryDatabase): () => void {
  const { commits } = memory;
  const forget = ours.bookmark();
  return () => {
    memory.failOver(memory.commits - commits);
    forget();
  };
}

/** What comes of these steps when the memory takes them at once; nothing of it stays. */
async function mixtures(steps: readonly Step[], ours: Teller, memory: MemoryDatabase): Promise<Iterable<Seen>> {
  const different = new Map<string, Seen>();
  for (let n = 0; n < MIXTURES; n++) {
    const back = bookmark(ours, memory);
    const seen = await ours.atOnce(steps, true);
    different.set(JSON.stringify(seen.told), seen);
    back();
  }
  return different.values();
}

/** What the memory says to the same steps one after the other, in the order that fits, if any does. */
async function explain(steps: readonly Step[], ours: Teller, memory: MemoryDatabase, seen: Seen): Promise<Seen> {
  if (steps.length === 1) return ours.atOnce(steps, seen.told.everything !== null);
  for (const order of ordersOf(steps)) {
    const back = bookmark(ours, memory);
    const told = await ours.inOrder(steps, order, seen);
    if (JSON.stringify(told.told) === JSON.stringify(seen.told)) return told;
    back();
  }
  // None fits: the first order, for whoever reads the difference.
  return ours.inOrder(steps, steps, seen);
}

describe('the memory and PostgreSQL', () => {
  it(`answer the histories 1..${SLICE} alike, also of verbs at once`, { timeout: 180_000 }, async () => {
    for (let seed = 1; seed <= SLICE; seed++) await compare(seed);
  });

  it(`answer the fresh histories ${fresh}..${fresh + SLICE - 1} alike, also of verbs at once`, { timeout: 180_000 }, async () => {
    for (let seed = fresh; seed < fresh + SLICE; seed++) await compare(seed);
  });
});
