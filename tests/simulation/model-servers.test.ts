import { expect, it } from 'vitest';

import type { Trust } from '#contract/jobs/spec/trust.ts';
import { withSystem, type Stage } from '#tests/support/actors.ts';
import { simulatedGrid, type SimulatedGrid } from '#tests/support/simulated-grid.ts';

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';

/** As an agent with `--slots 0` reports. */
async function addModelServer({ host }: Stage, grid: SimulatedGrid): Promise<void> {
  const device = await grid.addDevice('models', () => null);
  await host.advance(100);
  device.cut({ loseWork: true });
  const capabilities = (await grid.store.findDevice(device.id))?.capabilities;
  if (!capabilities) throw new Error('it has reported its capabilities');
  await grid.store.openSession(device.id, { ...capabilities, kinds: ['inference'], slots: 0 }, host.clock.wall());
}

it.each<{ name: string; trusted: boolean; trust: Trust; end: object }>([
  { name: 'is no reason to distrust the only device that runs jobs', trusted: true, trust: { quorum: 2 }, end: { state: 'done' } },
  {
    name: 'does not count as a possible voter',
    trusted: false,
    trust: { maxError: 0.001 },
    end: { state: 'failed', reason: expect.stringContaining('target unreachable') },
  },
])('a machine that only serves models $name', async ({ trusted, trust, end }) => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    await addModelServer(stage, grid);
    await grid.addDevice('worker', () => ({ output: new Uint8Array([1]) }), { trusted });
    await grid.submit(JOB, 1, 2, { trust });
    await stage.host.advance(30_000);
    expect(await grid.store.findJob(JOB)).toMatchObject(end);
    await grid.close();
  });
});
