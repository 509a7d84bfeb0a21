import { expect, it } from 'vitest';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { partitionOf } from '#store/rules/partition.ts';
import { withSystem, type Stage } from '#tests/support/actors.ts';
import { simulatedGrid, type SimulatedGrid } from '#tests/support/simulated-grid.ts';

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e91';
const ASK = { timeoutMs: 1_000 };

it('a job stored in the wrong partition is ignored and does not stop the coordinator', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    const { store, refs, epochs } = grid;
    const own = partitionOf(JOB);
    const partition = (own + 1) % epochs.size;
    const released = refs.jobs.released([own], ASK);
    await stage.host.settle();
    await released;
    store.unfinishedJobs = async () => [{ id: JOB, partition, state: 'running' }];
    await stage.host.advance(6_000);
    const gained = refs.jobs.gained(new Map([[partition, epochs.get(partition) ?? 0]]), ASK);
    await stage.host.settle();
    await gained;
    expect(stage.takeCrashes()).toEqual([]);
    await grid.close();
  });
});

/** As after a failover that rolled back the end of a job: it is open and has no actor. */
async function forget(stage: Stage, { store, refs, epochs }: SimulatedGrid): Promise<void> {
  const unfinishedJobs = store.unfinishedJobs.bind(store);
  store.unfinishedJobs = async () => [];
  const moved = refs.jobs.released([...epochs.keys()], ASK).then(() => refs.jobs.gained(epochs, ASK));
  await stage.host.advance(100);
  await moved;
  store.unfinishedJobs = unfinishedJobs;
  expect(await refs.jobs.find(JOB, ASK)).toBeNull();
}

it('a vote for a reopened job counts', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    const commands: AttemptSpec[] = [];
    const device = await grid.addDevice('only', (command) => {
      commands.push(command);
      return null;
    });
    await grid.submit(JOB, 1, 1);
    await stage.host.advance(1_000);
    await forget(stage, grid);
    for (const command of commands) device.send(device.vote(command, new Uint8Array([1])));
    await stage.host.advance(1_000);
    expect(device.settled).toMatchObject([{ outcome: 'accepted' }]);
    expect(await grid.store.findJob(JOB)).toMatchObject({ state: 'done' });
    await grid.close();
  });
});

it('an open job can be cancelled even if its coordinator does not know it yet', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    await grid.submit(JOB, 1, 1);
    await stage.host.advance(1_000);
    await forget(stage, grid);
    expect(await grid.jobService.control(JOB, 'cancel', null)).toMatchObject({ state: 'cancelled' });
    await expect(grid.jobService.control(JOB, 'cancel', null)).rejects.toMatchObject({ code: 'CONFLICT' });
    await grid.close();
  });
});

it('jobs that crash at every start do not restart the other jobs', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    const bad = [JOB, '0f6d1c52-3b7a-4c55-8a44-5d1f0c9b7e21'];
    const activateJob = grid.store.activateJob.bind(grid.store);
    grid.store.activateJob = async (id, epoch) => {
      if (bad.includes(id)) throw new Error('its rows cannot be read');
      return activateJob(id, epoch);
    };
    for (const id of bad) await grid.submit(id, 1, 1);
    await stage.host.advance(180_000);
    const crashed = new Set(stage.takeCrashes().map(({ path }) => path.split('/').at(-1)));
    expect(crashed).toEqual(new Set(bad));
    for (const id of bad)
      expect(await grid.store.findJob(id)).toMatchObject({ state: 'failed', reason: expect.stringContaining('cannot be read') });
    await grid.close();
  });
});

it('a job that cannot be loaded because of the database does not fail', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    const activateJob = grid.store.activateJob.bind(grid.store);
    grid.store.activateJob = () => Promise.reject(Object.assign(new Error('statement timeout'), { code: '57014' }));
    await grid.submit(JOB, 1, 1);
    await stage.host.advance(60_000);
    grid.store.activateJob = activateJob;
    await stage.host.advance(10_000);
    expect(stage.takeCrashes().length).toBeGreaterThan(5);
    expect(await grid.store.findJob(JOB)).toMatchObject({ state: 'running' });
    await grid.close();
  });
});

it('a vote that its own repetition has overtaken is no replay', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    const commands: AttemptSpec[] = [];
    const device = await grid.addDevice('only', (command) => (commands.push(command), null));
    await grid.submit(JOB, 2, 1);
    await stage.host.advance(1_000);
    const from = await grid.refs.devices.find(device.id, ASK);
    const vote = { message: device.vote(commands[0], new Uint8Array([1])), device: device.id, publicKey: device.key.publicKey, from };
    for (const again of [true, false, false]) {
      grid.refs.jobs.vote({ ...vote, principal: 'only', trusted: false, again });
      await stage.host.advance(1_000);
    }
    expect(device.settled.map(({ outcome }) => outcome)).toEqual(['accepted', 'accepted', 'refused']);
    await grid.close();
  });
});
