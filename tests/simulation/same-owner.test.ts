import { describe, expect, it } from 'vitest';

import { withSameOwnerNotes } from '#actors/quorum/same-owner.ts';
import { Constraints } from '#contract/jobs/requirements.ts';
import type { Receipt } from '#contract/receipts/receipt.ts';
import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { SAME_OWNER_WARNING } from '#contract/receipts/notes.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { withSystem } from '#tests/support/actors.ts';
import { receiptsOf } from '#tests/support/receipts-of.ts';
import type { Answer } from '#tests/support/simulated-device.ts';
import { simulatedGrid, type SimulatedGrid } from '#tests/support/simulated-grid.ts';

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';
const DISTINCT = { changes: { constraints: Constraints.parse({ distinctOwners: true }) } };
const honest: Answer = ({ shard }) => ({ output: new TextEncoder().encode(`result ${shard}`) });

async function outcomeOf(grid: SimulatedGrid): Promise<{ warning: string | undefined; receipts: Receipt[]; warnings: string[] }> {
  const receipts = await receiptsOf(withSameOwnerNotes(grid.jobService, grid.store), JOB);
  const verdicts = receipts.map((receipt) => verifyReceipt(receipt, { sha256, verify, gridKey: grid.key.publicKey }));
  expect(verdicts.filter(({ ok }) => !ok)).toEqual([]);
  const { warning } = await grid.jobService.summary(JOB, null);
  return { warning, receipts, warnings: [...new Set(verdicts.flatMap(({ warnings }) => warnings))] };
}

describe('devices of one owner', () => {
  it.each([
    ['one owner', { owner: 'a' }, { owner: 'a' }, [SAME_OWNER_WARNING]],
    ['two owners', { owner: 'a' }, { owner: 'b' }, []],
    ['no named owner', {}, {}, []],
    ['one owner, one of them trusted', { owner: 'a' }, { owner: 'a', trusted: true }, []],
  ])('confirm each other under a fixed quorum, with a warning if that decided: %s', async (_, first, second, expected) => {
    await withSystem(async (stage) => {
      const grid = await simulatedGrid(stage);
      await grid.addDevice('one', honest, first);
      await grid.addDevice('two', honest, second);
      await grid.submit(JOB, 4, 2);
      await stage.host.advance(10_000);
      expect(await outcomeOf(grid)).toMatchObject({ warning: expected[0], warnings: expected });
      await grid.close();
    });
  });

  it('never confirm each other in a job that demands distinct owners, which waits for a second owner', async () => {
    await withSystem(async (stage) => {
      const grid = await simulatedGrid(stage);
      for (const name of ['a1', 'a2', 'a3']) await grid.addDevice(name, honest, { owner: 'a' });
      await grid.submit(JOB, 12, 2, DISTINCT);
      await stage.host.advance(30_000);
      expect(await grid.store.attemptsOf(JOB, null)).toHaveLength(12);
      const why = grid.jobService.why(JOB, null, null);
      await stage.host.settle();
      expect(JSON.stringify(await why)).toContain('sameOwner');

      const other = await grid.addDevice('b1', honest, { owner: 'b' });
      await stage.host.advance(60_000);
      const { receipts, ...rest } = await outcomeOf(grid);
      expect(rest).toEqual({ warning: undefined, warnings: [] });
      expect(receipts.map(({ leaf }) => leaf.votes.filter(({ device }) => device === other.id).length)).toEqual(Array(12).fill(1));
      await grid.close();
    });
  });

  it('cannot both vote in such a job when an attempt that was given up votes late', async () => {
    await withSystem(async (stage) => {
      const grid = await simulatedGrid(stage);
      let late = (): void => {};
      const slow = await grid.addDevice(
        'a1',
        (command, device) => {
          late = () => device.send(device.vote(command, new TextEncoder().encode('result 0')));
          return null;
        },
        { owner: 'a' },
      );
      await grid.submit(JOB, 1, 2, DISTINCT);
      await stage.host.advance(1_000);
      slow.cut({ loseWork: false });
      await grid.addDevice('a2', honest, { owner: 'a' });
      await stage.host.advance(120_000);
      slow.connect();
      await stage.host.advance(1_000);
      late();
      await stage.host.advance(1_000);
      expect(slow.settled).toMatchObject([{ outcome: 'refused', reason: expect.stringContaining('same owner') as string }]);
      expect((await grid.store.findJob(JOB))?.state).toBe('running');
      await grid.close();
    });
  });
});
