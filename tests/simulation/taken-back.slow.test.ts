import { describe, expect, it, vi } from 'vitest';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { pause } from '#runtime/actor/pause.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { withSystem, type Stage } from '#tests/support/actors.ts';
import { receiptsOf } from '#tests/support/receipts-of.ts';
import type { Answer } from '#tests/support/simulated-device.ts';
import { simulatedGrid, type SimulatedGrid } from '#tests/support/simulated-grid.ts';

/** The final review withdraws results if a device that voted for them was revoked while the job ran. */

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';
/** More than a review reads in one window. */
const MANY = 2_050;
const WINDOW_MS = 5_000;

const encoder = new TextEncoder();
const honest: Answer = ({ shard }: AttemptSpec) => ({ output: encoder.encode(`the result of shard ${shard}`) });

async function play(scene: (stage: Stage, grid: SimulatedGrid) => Promise<void>): Promise<void> {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    await scene(stage, grid);
    await stage.host.advance(1_000);
    await grid.close();
  });
}

async function runToEnd({ host }: Stage, grid: SimulatedGrid): Promise<string> {
  for (let passed = 0; passed < 120_000; passed += 100) {
    await host.advance(100);
    const job = await grid.store.findJob(JOB);
    if (job !== null && ['done', 'failed'].includes(job.state)) return job.state;
  }
  return 'stuck';
}

describe('results that are withdrawn before the job is sealed', () => {
  it('may be accepted again while the review is still reading', async () => {
    await play(async (stage, grid) => {
      const { host } = stage;
      for (const name of ['aa', 'bb', 'cc', 'dd', 'ee', 'ff', 'gg', 'hh']) await grid.addDevice(name, honest);
      const revoked = await grid.addDevice('zz', honest);
      await grid.submit(JOB, MANY, 1);
      await host.advance(3_000);
      revoked.cut({ loseWork: true });
      await grid.store.setDeviceState(revoked.id, null, 'revoked', host.clock.wall());
      const doubted = (await grid.store.votesOf(JOB, null)).filter(({ device }) => device === revoked.id);
      expect(doubted.length).toBeGreaterThan(0);

      // The second window takes long to read: the shards of the first are voted on meanwhile.
      const read = grid.store.shardsOf.bind(grid.store);
      const slow = vi.spyOn(grid.store, 'shardsOf').mockImplementation(async (job, range) => {
        if (typeof range === 'object' && range !== null && range.from > 0) await pause(host, WINDOW_MS);
        return read(job, range);
      });
      expect(await runToEnd(stage, grid)).toBe('done');
      slow.mockRestore();
      const asked = receiptsOf(grid.jobService, JOB);
      await host.settle();
      for (const receipt of await asked) {
        expect(receipt.leaf.votes.map(({ device }) => device)).not.toEqual([revoked.id]);
        expect(verifyReceipt(receipt, { sha256, verify }).ok).toBe(true);
      }
    });
  });

  it('are accepted again before the merge shard is leased again', async () => {
    await play(async (stage, grid) => {
      const { host } = stage;
      const read: number[] = [];
      let revoked = false;
      const merging: Answer = (command, device) => {
        if (!command.framed) return honest(command, device);
        // The merge waits for its last vote until one of its voters is gone.
        if (!revoked && device.id.startsWith('dev-cc')) return null;
        read.push(command.input.length);
        return { output: encoder.encode(`merged ${command.input.length}`) };
      };
      for (const name of ['aa', 'bb', 'cc']) await grid.addDevice(name, merging);
      await grid.submit(JOB, 10, 3, { merge: true });
      await host.advance(20_000);
      expect(read).toEqual([10, 10]);
      const gone = grid.devices.find(({ id }) => id.startsWith('dev-bb'));
      gone?.cut({ loseWork: true });
      await grid.store.setDeviceState(gone?.id ?? '', null, 'revoked', host.clock.wall());
      revoked = true;
      for (const name of ['dd', 'ee', 'ff']) await grid.addDevice(name, merging);
      expect(await runToEnd(stage, grid)).toBe('done');
      expect(read.length, 'the merge shard was taken back').toBeGreaterThan(3);
      expect(new Set(read)).toEqual(new Set([10]));
      const attempts = await grid.store.attemptsOf(JOB, 10);
      expect(attempts.filter(({ state }) => state === 'released')).toEqual([]);
    });
  });
});
