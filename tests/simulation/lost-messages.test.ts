import { expect, it } from 'vitest';

import { fenceText } from '#contract/primitives.ts';
import { partitionOf } from '#store/rules/partition.ts';
import type { Candidate } from '#store/claims.ts';
import { withSystem, type Stage } from '#tests/support/actors.ts';
import type { Answer } from '#tests/support/simulated-device.ts';
import { simulatedGrid, type SimulatedGrid } from '#tests/support/simulated-grid.ts';

/**
 * Coordinators notify each other of starts and ends, and a network partition can lose such a message. Each job here must finish despite one
 * lost message.
 */

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e91';
const MODEL = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e92';

const honest: Answer = (command) => ({ output: new TextEncoder().encode(`the result of shard ${command.shard}`) });

async function play(scene: (grid: SimulatedGrid, stage: Stage) => Promise<void>): Promise<void> {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    await scene(grid, stage);
    await beat(stage, grid, 30_000);
    expect(await grid.store.findJob(JOB)).toMatchObject({ state: 'done' });
    await grid.close();
  });
}

/** Simulated devices send heartbeats only when told to. */
async function beat({ host }: Stage, grid: SimulatedGrid, forMs: number): Promise<void> {
  for (let passed = 0; passed < forMs; passed += 1_000) {
    for (const device of grid.devices) device.send({ type: 'beat', load: 0, memoryFreeBytes: 0, running: 0 });
    await host.advance(1_000);
  }
}

it('finishes a job whose owner missed the notification of its creation', async () => {
  await play(async (grid) => {
    await grid.addDevice('aa', honest);
    await grid.submit(MODEL, 1, 1);
    const model = await grid.store.findJob(MODEL);
    if (model === null) throw new Error('no job to copy');
    const epoch = grid.epochs.get(partitionOf(JOB)) ?? 0;
    await grid.store.createJob({ id: JOB, tenant: 'default', submittedBy: 'somebody', spec: model.spec, at: 1 }, epoch);
  });
});

it('finishes a job whose start placement missed', async () => {
  await play(async (grid, { host }) => {
    await grid.submit(JOB, 3, 1);
    await host.advance(500);
    grid.refs.placement.closed(JOB);
    await host.settle();
    await grid.addDevice('aa', honest);
  });
});

it('drops a job whose end placement missed', async () => {
  await play(async (grid, stage) => {
    await grid.addDevice('aa', honest);
    await grid.submit(JOB, 1, 1);
    await beat(stage, grid, 5_000);
    const job = await grid.store.findJob(JOB);
    expect(job).toMatchObject({ state: 'done' });
    if (job !== null) grid.refs.placement.open(job);
    await beat(stage, grid, 6_000);
    const blocks = grid.refs.placement.blocks({ job: JOB, shard: null, barred: new Map(), machineClass: null }, { timeoutMs: 1_000 });
    await stage.host.advance(10);
    expect(await blocks).toBeNull();
  });
});

it.each(['lives', 'never comes back'])('finishes a job whose owner missed its leases, when their device %s', async (fate) => {
  await play(async (grid, { host }) => {
    const { id: device } = await grid.addDevice('aa', honest);
    await host.advance(100);
    // Placement takes no action and sends nothing while they are leased.
    grid.refs.placement.hold({ device, sessionEpoch: 1, why: 'suspended', on: true });
    await grid.submit(JOB, 3, 1);
    await host.advance(500);
    const place = (candidates: readonly Candidate[]) => candidates.map(({ shardId }) => ({ shardId, device }));
    expect(await grid.store.claim({ epochs: grid.epochs, devices: [device], limit: 10, at: 1, place })).toHaveLength(3);
    grid.refs.placement.hold({ device, sessionEpoch: 1, why: 'suspended', on: false });
    if (fate === 'lives') return;
    grid.devices[0]?.cut({ loseWork: true });
    await grid.addDevice('bb', honest);
  });
});

it('recalls a possibly lost vote before its device is given the same shard again', async () => {
  await play(async (grid, stage) => {
    const recalledBy: string[][] = [];
    const answer: Answer = (command, device) => {
      recalledBy.push([...device.recalled]);
      return honest(command, device);
    };
    const device = await grid.addDevice('aa', answer, {});
    await stage.host.advance(100);
    grid.refs.placement.hold({ device: device.id, sessionEpoch: 1, why: 'suspended', on: true });
    await grid.submit(JOB, 1, 1);
    await stage.host.advance(500);
    const place = (candidates: readonly Candidate[]) => candidates.map(({ shardId }) => ({ shardId, device: device.id }));
    const leases = await grid.store.claim({ epochs: grid.epochs, devices: [device.id], limit: 1, at: 1, place });
    grid.refs.jobs.reload();
    // Requests that it received before the lease is given up count as lost.
    await beat(stage, grid, 15_000);
    device.recalled.length = 0;
    grid.refs.placement.hold({ device: device.id, sessionEpoch: 1, why: 'suspended', on: false });
    await beat(stage, grid, 2_000);
    expect(recalledBy).toEqual([leases.map(({ fence }) => fenceText(fence))]);
    expect(leases).toHaveLength(1);
  });
});

it('finishes a job whose owner withdrew a result while sealing, and died before reporting it', async () => {
  await play(async (grid) => {
    const { store } = grid;
    const seal = store.seal.bind(store);
    let incarnations = 0;
    store.seal = async (manifest, epoch) => {
      incarnations += 1;
      if (incarnations > 1) return seal(manifest, epoch);
      const [shard] = await store.shardsOf(JOB);
      const reopen = { type: 'reopen', partition: partitionOf(JOB), epoch, job: JOB, shardId: shard?.id ?? 0, core: null, at: 1 } as const;
      expect(await store.commit([reopen])).toMatchObject([{ applied: true }]);
      grid.refs.jobs.reload();
      return new Promise(() => undefined);
    };
    for (const device of ['aa', 'bb']) await grid.addDevice(device, honest);
    await grid.submit(JOB, 2, 1);
  });
});
