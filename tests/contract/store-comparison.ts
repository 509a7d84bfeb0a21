import { afterAll, beforeAll, expect } from 'vitest';

import { createPostgresClusterStore } from '#runtime/cluster/postgres/cluster-store.ts';
import { realHost } from '#runtime/host.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { createMemoryDatabase, type MemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import type { Pace } from '#tests/support/memory-store/transaction.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';

import { type Databases, openDatabases } from './store-databases.ts';
import { type Seen, type Step, HistoryRunner } from './store-history-runner.ts';
import { historyOf, ordersOf } from './store-histories.ts';

/** The comparison of both stores. */

const ROUNDS = 60;
const FULL_CHECK_EVERY = 5;
/** The number of commits that the memory store can undo to try another order. */
const HISTORY = 100;
/** How many times the memory store runs a round's steps concurrently, each time with different delays. */
const INTERLEAVINGS = 8;

let databases: Databases;

/** Runs a PostgreSQL server for the tests of the calling file. */
export function usePostgres(): void {
  beforeAll(async () => {
    databases = await openDatabases();
  });
  afterAll(() => databases.close());
}

/** Yields for a seeded number of ticks at every statement, row and commit. */
function pauses(seed: number): Pace {
  const random = seededRandom(seed);
  return async () => {
    for (let ticks = random() < 0.5 ? 0 : Math.floor(random() * 30); ticks > 0; ticks--) await Promise.resolve();
  };
}

/**
 * Runs one history on both stores, and compares every result and the final state. Concurrent steps run concurrently on both, and the
 * outcome must equal that of the memory store for some serial order.
 */
export async function compare(seed: number): Promise<void> {
  const { orm, close } = await databases.fresh();
  try {
    const memory = createMemoryDatabase({ history: HISTORY });
    const connection = memory.connect(pauses(seed));
    const ours = new HistoryRunner(connection.store, connection.cluster(realHost().clock));
    const theirs = new HistoryRunner(createPostgresStore(orm), createPostgresClusterStore(orm.em.fork().getKysely<unknown>()));
    await ours.prepare();
    await theirs.prepare();
    for (const [n, { steps }] of historyOf(seed, ROUNDS).entries()) {
      const context = `DIFFERENTIAL_FROM=${seed}, round ${n}: ${steps.map(({ description }) => description).join(' | ')}`;
      const explained = (seen: Seen): Promise<Seen> => explain(steps, ours, memory, seen);
      for (const mixed of steps.length > 1 ? await interleavings(steps, ours, memory) : []) {
        const back = bookmark(ours, memory);
        expect(mixed.normalized, `${context}, at once in memory`).toEqual((await explained(mixed)).normalized);
        back();
      }
      // Compare the whole state whenever it may depend on the order, and periodically otherwise.
      const seen = await theirs.concurrently(steps, steps.length > 1 || n % FULL_CHECK_EVERY === 0 || n === ROUNDS - 1);
      expect((await explained(seen)).normalized, context).toEqual(seen.normalized);
    }
    expect(memory.busy).toEqual({ transactions: 0, lockedRows: 0 });
  } finally {
    await close();
  }
}

function bookmark(ours: HistoryRunner, memory: MemoryDatabase): () => void {
  const { commits } = memory;
  const forget = ours.bookmark();
  return () => {
    memory.failOver(memory.commits - commits);
    forget();
  };
}

/** The outcomes of running these steps concurrently in memory. Each run is undone. */
async function interleavings(steps: readonly Step[], ours: HistoryRunner, memory: MemoryDatabase): Promise<Iterable<Seen>> {
  const different = new Map<string, Seen>();
  for (let n = 0; n < INTERLEAVINGS; n++) {
    const back = bookmark(ours, memory);
    const seen = await ours.concurrently(steps, true);
    different.set(JSON.stringify(seen.normalized), seen);
    back();
  }
  return different.values();
}

/** The memory store's outcome for the serial order of these steps that matches `seen`, if there is one. */
async function explain(steps: readonly Step[], ours: HistoryRunner, memory: MemoryDatabase, seen: Seen): Promise<Seen> {
  if (steps.length === 1) return ours.concurrently(steps, seen.normalized.everything !== null);
  for (const order of ordersOf(steps)) {
    const back = bookmark(ours, memory);
    const replayed = await ours.inOrder(steps, order, seen);
    if (JSON.stringify(replayed.normalized) === JSON.stringify(seen.normalized)) return replayed;
    back();
  }
  // No order matches, so return the first one for a readable diff.
  return ours.inOrder(steps, steps, seen);
}
