import { describe, expect, it } from 'vitest';

import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { withSystem, type Stage } from '#tests/support/actors.ts';
import { receiptsOf } from '#tests/support/receipts-of.ts';
import type { Answer } from '#tests/support/simulated-device.ts';
import { simulatedGrid, type SimulatedGrid } from '#tests/support/simulated-grid.ts';

/** Honest machines whose last digits depend on their processor. */

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';
const computes =
  (cpu: string): Answer =>
  ({ shard }) => ({ output: new TextEncoder().encode(`${shard}.0000001 on ${cpu}`) });

async function runToEnd({ host }: Stage, grid: SimulatedGrid, fault: () => void = () => {}): Promise<string> {
  for (let passed = 0; passed < 180_000; passed += 100) {
    fault();
    await host.advance(100);
    const job = await grid.store.findJob(JOB);
    if (job !== null && ['done', 'failed'].includes(job.state)) return job.state;
  }
  return 'stuck';
}

async function play(seed: number, trust: NonNullable<JobSpec['trust']>, scene: (stage: Stage, grid: SimulatedGrid) => Promise<void>) {
  await withSystem(
    async (stage) => {
      const grid = await simulatedGrid(stage);
      for (const [name, cpu] of Object.entries({ a1: 'amd', a2: 'amd', i1: 'intel', i2: 'intel', i3: 'intel', mm: 'mac' }))
        await grid.addDevice(name, computes(cpu), { cpu });
      if ('maxError' in trust) await grid.addDevice('core', computes('intel'), { cpu: 'intel', trusted: true });
      await grid.submit(JOB, 30, 2, { trust });
      await scene(stage, grid);
      await stage.host.advance(1_000);
      await grid.close();
    },
    { seed },
  );
}

/** Each receipt verifies and names one class for all votes except those of a trusted device. */
async function expectOneClassEach({ host }: Stage, grid: SimulatedGrid): Promise<Set<string | undefined>> {
  const asked = receiptsOf(grid.jobService, JOB);
  await host.settle();
  const seen = new Set<string | undefined>();
  for (const receipt of await asked) {
    expect(receipt.manifest).toMatchObject({ version: 2, homogeneous: 'cpu' });
    expect(verifyReceipt(receipt, { sha256, verify }).checks.filter(({ ok }) => !ok)).toEqual([]);
    const classes = new Set(receipt.leaf.votes.map(({ machineClass }) => machineClass));
    expect(classes.size).toBe(1);
    for (const one of classes) seen.add(one);
  }
  return seen;
}

describe('a job whose shards are bound to one machine class', () => {
  it.each([2, 3, 4])('finishes although classes compute different results, also when machines come and go (seed %i)', async (seed) => {
    await play(seed, { quorum: 2, homogeneous: 'cpu' }, async (stage, grid) => {
      const state = await runToEnd(stage, grid, () => {
        for (const device of grid.devices) {
          const dice = stage.host.random();
          if (device.connected && dice < 0.1) device.cut({ loseWork: dice < 0.05 });
          else if (!device.connected && dice < 0.5) device.connect();
        }
      });
      expect(state).toBe('done');
      // Two may check each other; the one Mac gets nothing.
      expect(await expectOneClassEach(stage, grid)).toEqual(new Set(['linux-x64, amd', 'linux-x64, intel']));
    });
  });

  it.each([4, 5])('lowers no reputation for differences between classes (seed %i)', async (seed) => {
    await play(seed, { maxError: 1e-3, homogeneous: 'cpu' }, async (stage, grid) => {
      expect(await runToEnd(stage, grid)).toBe('done');
      await expectOneClassEach(stage, grid);
      const reputations = await grid.store.reputations({ app: (await grid.store.findJob(JOB))?.spec.module.sha256 ?? '' });
      expect(reputations.length).toBeGreaterThan(0);
      expect(reputations.filter(({ strikes }) => strikes > 0)).toEqual([]);
    });
  });

  it('reports for a pending shard how many machines are of another class', async () => {
    await play(6, { quorum: 3, homogeneous: 'cpu' }, async (stage, grid) => {
      for (const device of grid.devices) if (device.id.startsWith('dev-i')) device.cut({ loseWork: true });
      await stage.host.advance(10_000);
      const asked = grid.jobService.why(JOB, null, null);
      await stage.host.settle();
      expect((await asked).reasons).toContainEqual(expect.objectContaining({ reason: 'class', devices: 3 }));
    });
  });
});
