import { describe, expect, it } from 'vitest';

import { withSystem, type Stage } from '#tests/support/actors.ts';
import type { Answer } from '#tests/support/simulated-device.ts';
import { simulatedGrid, type SimulatedGrid } from '#tests/support/simulated-grid.ts';

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e91';
const NEXT_JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e92';
const COMMIT_MS = 40;
const DEVICES = ['aa', 'bb', 'cc'];
const SLOTS = 2;

/** Outputs are inline in their votes and not in the object store, so the merge shard must be given their bytes. */
const honest: Answer = (command) =>
  command.input.every((part) => part.bytes !== undefined)
    ? { output: new TextEncoder().encode(`the result of shard ${command.shard}`) }
    : 'fails';

/** After an outage every job is reloaded while its last changes are still being written. */
describe('a database that returns in the middle of votes', () => {
  it.each([1, 2, 3, 4, 5, 6, 7, 8])(
    'leaves no vote unanswered and no shard half decided, and loses no slot or inline output (seed %i)',
    async (seed) => {
      await withSystem(
        async (stage) => {
          const { host } = stage;
          const grid = await simulatedGrid(stage, { commitMs: COMMIT_MS });
          for (const name of DEVICES) await grid.addDevice(name, honest);
          await grid.submit(JOB, 40, 2, { merge: true });
          for (let returns = 0; returns < 20; returns++) {
            await host.advance(20 + host.random() * 150);
            grid.refs.jobs.reload();
          }
          await beatUntil(stage, grid, 20_000, async () => (await grid.store.findJob(JOB))?.state === 'done');

          const votes = await grid.store.votesOf(JOB, null);
          expect(votes.map((vote) => vote.refusal).filter((refusal) => refusal !== null)).toEqual([]);
          expect(votes.length).toBe(82);
          expect(grid.devices.flatMap((device) => device.settled).filter((one) => one.outcome !== 'accepted')).toEqual([]);

          await expectAllSlots(stage, grid);
          await host.advance(1_000);
          await grid.close();
        },
        { seed },
      );
    },
  );

  it('refuses no vote for a quarantine that it has lost', async () => {
    await withSystem(async (stage) => {
      const grid = await simulatedGrid(stage);
      const { store } = grid;
      const { id: device } = await grid.addDevice('aa', honest, { trusted: true });
      const reputations = store.reputations.bind(store);
      store.reputations = () =>
        Promise.resolve([{ device, app: '', a: 1, b: 9, results: 8, strikes: 8, quarantine: 'it lied', updatedAt: 1 }]);
      // The second job of an app reloads the reputation, which is then cached for a second.
      for (const job of [NEXT_JOB, JOB]) {
        await grid.submit(job, 1, 1, { trust: { maxError: 0.01 } });
        await stage.host.advance(1);
      }
      store.reputations = reputations;
      grid.refs.jobs.reload();
      await beatUntil(stage, grid, 20_000, async () => (await store.findJob(JOB))?.state === 'done');
      expect(await store.votesOf(JOB, null)).toMatchObject([{ refusal: null }]);
      await grid.close();
    });
  });

  it('frees a slot whose lease was lost on its way to a restarted job', async () => {
    await withSystem(async (stage) => {
      const { host } = stage;
      const grid = await simulatedGrid(stage, { commitMs: COMMIT_MS });
      for (const name of DEVICES) await grid.addDevice(name, honest);
      await grid.submit(JOB, 40, 2, { merge: true });
      await host.advance(150);
      // The job waits for its own last writes before it reloads. Leases made meanwhile wait in its mailbox.
      grid.refs.jobs.reload();
      for (const device of grid.devices) {
        device.cut({ loseWork: true });
        device.connect();
      }
      await host.settle();
      grid.refs.jobs.reload();
      await host.settle();
      const leased = (await grid.store.attemptsOf(JOB, null)).filter((attempt) => attempt.state === 'leased');
      expect(leased.length, 'leases that no device has received').toBeGreaterThan(0);

      await beatUntil(stage, grid, 60_000, async () => (await grid.store.findJob(JOB))?.state === 'done');
      await expectAllSlots(stage, grid);
      await host.advance(1_000);
      await grid.close();
    });
  });
});

/** The next job takes every slot of every device at once, and frees exactly those. */
async function expectAllSlots(stage: Stage, grid: SimulatedGrid): Promise<void> {
  let max = 0;
  await grid.submit(NEXT_JOB, 40, DEVICES.length);
  await beatUntil(stage, grid, 20_000, async () => {
    const leased = (await grid.store.attemptsOf(NEXT_JOB, null)).filter((attempt) => attempt.state === 'leased');
    max = Math.max(max, leased.length);
    return (await grid.store.findJob(NEXT_JOB))?.state === 'done';
  });
  // In the database an attempt is leased until its vote is written. Its slot is free before that.
  expect(max).toBeGreaterThanOrEqual(DEVICES.length * SLOTS);
  await stage.host.advance(1_000);
  const asked = grid.refs.placement.ledgers(undefined, { timeoutMs: 1_000 });
  await stage.host.settle();
  expect((await asked).map(({ slotsFree, coresClaimed }) => [slotsFree, coresClaimed])).toEqual(DEVICES.map(() => [SLOTS, 0]));
}

/** Simulated devices send heartbeats only when told to. */
async function beatUntil({ host }: Stage, grid: SimulatedGrid, withinMs: number, done: () => Promise<boolean>): Promise<void> {
  for (let passed = 0; passed < withinMs; passed += 50) {
    if (passed % 1_000 === 0) for (const device of grid.devices) device.send({ type: 'beat', load: 0, memoryFreeBytes: 0, running: 0 });
    await host.advance(50);
    if (await done()) return;
  }
  throw new Error(`not done after ${withinMs} ms`);
}
