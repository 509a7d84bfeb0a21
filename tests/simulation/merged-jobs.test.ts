import { expect, it } from 'vitest';

import { INLINE_LIMIT } from '#contract/primitives.ts';
import { pause } from '#runtime/actor/pause.ts';
import type { ShardRange } from '#store/rows.ts';
import { withSystem, type Stage } from '#tests/support/actors.ts';
import { simulatedGrid, type SimulatedGrid } from '#tests/support/simulated-grid.ts';

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';
/** The outputs have the maximum inline size, and together exceed one message. */
const MANY = 1_050;

async function advance({ host }: Stage, { devices }: SimulatedGrid, seconds: number): Promise<void> {
  for (let passed = 0; passed < seconds; passed++) {
    for (const device of devices) device.send({ type: 'beat', load: 0, memoryFreeBytes: 0, running: 0 });
    await host.advance(1_000);
  }
}

it('a merge whose inputs take long to list finishes', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    const { objects, store } = grid;
    const put = objects.put.bind(objects);
    let lists = 0;
    objects.put = async (source, expected) => {
      lists += 1;
      // Longer than a device waits for the command of a lease.
      await pause(stage.host, 15_000);
      return put(source, expected);
    };
    for (const name of ['one', 'two', 'three']) await grid.addDevice(name, () => ({ output: new Uint8Array(INLINE_LIMIT) }));
    await grid.submit(JOB, MANY, 1, { merge: true });
    await advance(stage, grid, 100);
    expect(await store.findJob(JOB)).toMatchObject({ state: 'done' });
    expect(lists).toBe(1);
    await grid.close();
  });
});

it('a job with a merge step restarts without loading the bytes of its results', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    const { store } = grid;
    const votesOf = store.votesOf.bind(store);
    const ranges: ShardRange[] = [];
    store.votesOf = (job, range) => {
      ranges.push(range);
      return votesOf(job, range);
    };
    let isHeld = true;
    await grid.addDevice('only', ({ shard }) => (shard === 3 && isHeld ? 'fails' : { output: new Uint8Array([shard]) }));
    await grid.submit(JOB, 4, 1, { merge: true });
    await advance(stage, grid, 5);
    expect((await store.shardsOf(JOB)).filter(({ output }) => output !== null)).toHaveLength(3);
    grid.refs.jobs.reload();
    isHeld = false;
    await advance(stage, grid, 90);
    expect(await store.findJob(JOB)).toMatchObject({ state: 'done' });
    expect(ranges).not.toContain(null);
    await grid.close();
  });
});
