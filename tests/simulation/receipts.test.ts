import { expect, it, vi } from 'vitest';

import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { withSystem } from '#tests/support/actors.ts';
import { receiptsOf } from '#tests/support/receipts-of.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';
const SHARDS = 30;

it('the receipt of one shard reads the votes of that shard alone, once the tree of its job is known', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    await grid.addDevice('aa', ({ framed, shard }) => ({ output: new TextEncoder().encode(framed ? 'merged' : `result ${shard}`) }));
    await grid.submit(JOB, SHARDS, 1, { merge: true });
    await stage.host.advance(30_000);
    const all = await receiptsOf(grid.jobService, JOB);
    expect(all.map(({ leaf }) => leaf.shard)).toEqual(Array.from({ length: SHARDS + 1 }, (_, index) => index));
    for (const receipt of all) expect(verifyReceipt(receipt, { sha256, verify }).ok).toBe(true);

    const votesOf = vi.spyOn(grid.store, 'votesOf');
    expect(await receiptsOf(grid.jobService, JOB, 7)).toEqual([all[7]]);
    expect(votesOf.mock.calls).toEqual([[JOB, { from: 7, to: 8 }]]);
    expect(await receiptsOf(grid.jobService, JOB, SHARDS)).toEqual([all[SHARDS]]);
    expect(await receiptsOf(grid.jobService, JOB, SHARDS + 1)).toEqual([]);
    await grid.close();
  });
});
