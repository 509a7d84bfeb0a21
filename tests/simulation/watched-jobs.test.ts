import { expect, it } from 'vitest';

import { SHARD_STATES } from '#contract/jobs/job-states.ts';
import { withSystem, type Stage } from '#tests/support/actors.ts';
import { simulatedGrid, type SimulatedGrid } from '#tests/support/simulated-grid.ts';

import type { GridSocket } from '../../ui/src/live/grid-socket.ts';
import { watchJob, type JobWatch } from '../../ui/src/live/job-watch.ts';
import { createSource } from '../../ui/src/live/source.ts';

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e93';

/** A page watches a job with real actors. Only the connection between them is omitted. */
async function watched(play: (grid: SimulatedGrid, watch: JobWatch, host: Stage['host']) => Promise<void>): Promise<void> {
  await withSystem(async (stage) => {
    const { host } = stage;
    const listeners = new Set<(delta: unknown) => void>();
    const grid = await simulatedGrid(stage, { watchers: { job: (delta) => listeners.forEach((receive) => receive(delta)) } });
    const socket: GridSocket = {
      connection: createSource({ phase: 'connected', lagMs: null }),
      request: (event) => (event === 'watch' ? grid.jobService.snapshot(JOB, null) : Promise.resolve(true)),
      on(event, receive) {
        if (event === 'job') listeners.add(receive);
        return () => listeners.delete(receive);
      },
      close() {},
    };
    const timing = {
      now: () => host.clock.wall(),
      after(ms: number, run: () => void) {
        const timer = host.scheduler.after(ms, run);
        return () => timer.cancel();
      },
      nextFrame: (run: () => void) => run(),
    };
    for (const name of ['aa', 'bb']) await grid.addDevice(name, ({ shard }) => ({ output: Uint8Array.of(shard) }));
    await grid.submit(JOB, 60, 2);
    const watch = watchJob({ socket, timing, job: JOB });
    await host.settle();
    await play(grid, watch, host);
    watch.close();
    await host.advance(1_000);
    await grid.close();
  });
}

it('a page follows a job to its end even if the job was reloaded meanwhile', async () => {
  await watched(async (grid, watch, host) => {
    const settled = (): number => watch.view.get().summary?.counts.provisional ?? 0;
    for (let passed = 0; passed < 60_000 && settled() < 50; passed += 50) await host.advance(50);
    expect(settled()).toBeGreaterThanOrEqual(50);
    grid.refs.jobs.reload();
    await host.advance(20_000);
    const { phase, summary, states } = watch.view.get();
    expect([phase, summary?.state]).toEqual(['live', 'done']);
    expect(new Set(states)).toEqual(new Set([SHARD_STATES.indexOf('sealed')]));
  });
});

it('a page learns of a job’s end even if the incarnation that ended it could not report it', async () => {
  await watched(async (grid, watch, host) => {
    const job = await grid.store.findJob(JOB);
    const epoch = grid.epochs.get(job?.partition ?? -1) ?? 0;
    expect(await grid.store.moveJob(JOB, epoch, ['running'], 'cancelled', null, host.clock.wall())).toBe(true);
    grid.refs.jobs.reload();
    await host.advance(1_000);
    expect(watch.view.get()).toMatchObject({ phase: 'live', summary: { state: 'cancelled' } });
  });
});
