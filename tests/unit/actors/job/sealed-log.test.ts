import { describe, expect, it } from 'vitest';

import { SealedLog } from '#actors/job/evidence/sealed-log.ts';
import { leafHash } from '#contract/receipts/merkle.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { entryOf, growthOf, headOf } from '#tests/support/proven-log.ts';

const key = generateKeyPair();
const WINDOW = 4;
const MAX = 70;
const leavesOf = (name: string, count: number): Uint8Array[] =>
  Array.from({ length: count }, (_, n) => leafHash(new TextEncoder().encode(`${name} ${n}`), sha256));

/** A log whose jobs are named by their positions, and how many leaves were read of it. */
function logOf(leaves: Uint8Array[]) {
  const read = { leaves: 0 };
  const store = {
    logPosition: async (job: string) => (Number(job) < leaves.length ? Number(job) : null),
    async manifestLog(from: number, to?: number) {
      const found = leaves.slice(from, to);
      read.leaves += found.length;
      return found;
    },
  };
  return { log: new SealedLog({ store, key }, WINDOW), read };
}

describe('the log of sealed jobs', () => {
  it('matches its leaves at every size as it grows', async () => {
    const all = leavesOf('job', MAX);
    const leaves: Uint8Array[] = [];
    const { log } = logOf(leaves);
    await expect(log.head(1)).rejects.toMatchObject({ code: 'NOT_FOUND' });
    await expect(log.growth(1, 1)).rejects.toMatchObject({ code: 'CONFLICT' });
    for (const leaf of all) {
      leaves.push(leaf);
      const head = headOf(leaves, key, 7);
      expect(await log.head(7)).toEqual(head);
      for (let from = 1; from <= leaves.length; from++) expect(await log.growth(from, 7)).toEqual(growthOf(leaves, from, head));
    }
    for (let n = 0; n < MAX; n++) {
      const then = all.slice(0, n + 1);
      expect(await log.entry({ job: `${n}`, sealedAt: n })).toEqual(entryOf(then, n, headOf(then, key, n)));
    }
    expect(await log.entry({ job: `${MAX}`, sealedAt: 1 })).toBeNull();
    await expect(log.growth(MAX + 1, 1)).rejects.toMatchObject({ code: 'CONFLICT' });
  });

  it('reads each leaf once, also for concurrent requests', async () => {
    const leaves = leavesOf('job', MAX);
    const { log, read } = logOf(leaves);
    const heads = await Promise.all([log.head(1), log.head(1), log.entry({ job: '65', sealedAt: 1 })]);
    expect(heads.slice(0, 2)).toEqual([headOf(leaves, key), headOf(leaves, key)]);
    read.leaves = 0;
    await log.head(1);
    expect(read.leaves).toBe(MAX % WINDOW);
    read.leaves = 0;
    await log.entry({ job: '9', sealedAt: 1 });
    expect(read.leaves).toBeLessThanOrEqual(2 * WINDOW);
  });

  it('follows the database after it has lost the latest seals', async () => {
    const leaves = leavesOf('job', MAX);
    const { log } = logOf(leaves);
    await log.head(1);
    leaves.splice(50, 20, ...leavesOf('later job', 30));
    log.reload();
    expect(await log.head(1)).toEqual(headOf(leaves, key));
  });
});
