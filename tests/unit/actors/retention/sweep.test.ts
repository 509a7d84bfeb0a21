import { describe, expect, it } from 'vitest';

import { fullCheck } from '#actors/retention/full-check.ts';
import { sweep, UNWANTED_MS } from '#actors/retention/sweep.ts';
import { keepBytes, wantObject } from '#actors/services/storage/want-object.ts';
import type { ObjectRef, Objects } from '#runtime/objects/objects.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { createMemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import type { Store } from '#store/store.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';

const BYTES = new Uint8Array([1, 2, 3]);
const NOW = 10 * UNWANTED_MS;

type Want = (places: { store: Store; objects: Objects }, ref: ObjectRef) => Promise<ObjectRef | null>;

/**
 * Runs a sweep while a client submits the bytes that it is about to delete, uploading them if they are missing. The seed sets the latency
 * of each database and object store call. Returns whether the bytes exist afterwards.
 */
async function raced(seed: number, want: Want): Promise<boolean> {
  const random = seededRandom(seed);
  const linger = async (): Promise<void> => {
    for (let ticks = Math.floor(random() * 12); ticks > 0; ticks--) await Promise.resolve();
  };
  const stored = memoryObjects();
  const slow = <A extends unknown[], R>(work: (...args: A) => Promise<R>): ((...args: A) => Promise<R>) => {
    return async (...args) => {
      await linger();
      const result = await work(...args);
      await linger();
      return result;
    };
  };
  const objects = {
    ...stored,
    head: slow((sha256: string) => stored.head(sha256)),
    put: slow((bytes: Uint8Array, ref: ObjectRef) => stored.put(bytes, ref)),
    delete: slow((sha256: string) => stored.delete(sha256)),
  } as Objects;
  const database = createMemoryDatabase();
  const [subject, submitter] = [database.connect(linger).store, database.connect(linger).store];
  const ref = stored.keep(BYTES);
  await submitter.recordObjects([ref], 0);

  async function submit(): Promise<void> {
    // Some time before the sweep, in it, or after it.
    for (let n = random() * 20; n > 0; n--) await linger();
    if ((await want({ store: submitter, objects }, ref)) === null) await objects.put(BYTES, ref);
  }
  await Promise.all([sweep({ store: subject, objects, at: NOW, shouldContinue: async () => true }), submit()]);
  expect(database.busy).toEqual({ transactions: 0, lockedRows: 0 });
  return (await stored.head(ref.sha256)) !== null;
}

describe('a sweep while the same bytes are submitted again', () => {
  it('keeps them, in every interleaving', async () => {
    for (let seed = 1; seed <= 1_000; seed++) {
      expect(await raced(seed, (places, ref) => wantObject(places, ref, NOW)), `seed ${seed}`).toBe(true);
    }
  });

  it('would lose them if the existence check preceded the record', async () => {
    let lost = 0;
    for (let seed = 1; seed <= 1_000; seed++) {
      const there = await raced(seed, async ({ store, objects }, ref) => {
        const found = await objects.head(ref.sha256);
        await store.recordObjects([ref], NOW);
        return found;
      });
      if (!there) lost += 1;
    }
    expect(lost).toBeGreaterThan(0);
  });
});

describe('a sweep', () => {
  const places = (): { store: Store; objects: ReturnType<typeof memoryObjects> } => {
    return { store: createMemoryDatabase().connect().store, objects: memoryObjects() };
  };
  const shouldContinue = async (): Promise<boolean> => true;

  it('deletes objects unreferenced for two days, over several batches, and nothing newer', async () => {
    const { store, objects } = places();
    for (let n = 0; n < 2_100; n++) await keepBytes({ store, objects }, new Uint8Array([n & 255, n >> 8]), 0);
    const young = await keepBytes({ store, objects }, BYTES, NOW - UNWANTED_MS);
    const report = await sweep({ store, objects, at: NOW, shouldContinue });
    const nothing = { jobs: 0, environments: 0, answers: 0, usage: 0, batches: 0 };
    expect(report).toEqual({
      dryRun: false,
      ...nothing,
      sparedBytes: 3,
      objects: 2_100,
      bytes: 4_200,
      checkpoints: 0,
      uploads: 0,
      adopted: 0,
    });
    const left: ObjectRef[] = [];
    for await (const object of objects.list()) left.push(object);
    expect(left).toEqual([young]);
  });

  it('deletes the untracked objects that a full check has recorded, when they expire', async () => {
    const { store, objects } = places();
    for (let n = 0; n < 1_100; n++) objects.keep(new Uint8Array([n & 255, n >> 8]));
    expect(await fullCheck({ store, objects, now: () => NOW })).toBe(1_100);
    expect(await sweep({ store, objects, at: NOW + UNWANTED_MS, shouldContinue })).toMatchObject({ objects: 0, adopted: 0 });
    expect(await sweep({ store, objects, at: NOW + UNWANTED_MS + 1, shouldContinue })).toMatchObject({ objects: 1_100, adopted: 0 });
  });

  it('stops when another coordinator has taken over', async () => {
    const { store, objects } = places();
    await keepBytes({ store, objects }, BYTES, 0);
    expect(await sweep({ store, objects, at: NOW, shouldContinue: async () => false })).toMatchObject({ objects: 0 });
    expect(await store.unwantedObjects(NOW)).toMatchObject({ objects: 1 });
  });
});
