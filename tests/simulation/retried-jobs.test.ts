import { expect, it } from 'vitest';

import { withSystem } from '#tests/support/actors.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

const FIRST = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';
const NEXT = '0f6d1c52-3b7a-4c55-8a44-5d1f0c9b7e22';
const AGAIN = '0f6d1c52-3b7a-4c55-8a44-5d1f0c9b7e21';
const by = { tenant: 'default', name: 'me', role: 'submitter' } as const;

it('a failed job can be retried as a new job by its tenant', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    let isWell = false;
    const advance = async (seconds: number): Promise<void> => {
      for (let passed = 0; passed < seconds; passed++) {
        for (const device of grid.devices) device.send({ type: 'beat', load: 0, memoryFreeBytes: 0, running: 0 });
        await stage.host.advance(1_000);
      }
    };
    await grid.addDevice('only', () => (isWell ? { output: new Uint8Array([1]) } : 'fails'));
    await grid.submit(FIRST, 3, 1, { changes: { maxFailures: 2, args: ['a'] } });
    await stage.host.advance(100);
    const early = grid.jobService.retry(FIRST, AGAIN, by);
    await expect(early).rejects.toMatchObject({ code: 'CONFLICT', fix: expect.stringContaining('cancel') });
    await advance(30);
    expect(await grid.store.findJob(FIRST)).toMatchObject({ state: 'failed' });
    isWell = true;
    await expect(grid.jobService.retry(FIRST, AGAIN, { ...by, tenant: 'others' })).rejects.toMatchObject({ code: 'NOT_FOUND' });
    expect(await grid.jobService.retry(FIRST, AGAIN, { ...by, tenant: 'others', role: 'admin' })).toMatchObject({ id: AGAIN });
    await advance(10);
    const [first, again] = [await grid.store.findJob(FIRST), await grid.store.findJob(AGAIN)];
    expect(again).toMatchObject({ state: 'done', tenant: 'default', spec: { ...first?.spec, tenant: 'default' } });
    await expect(grid.jobService.retry(AGAIN, FIRST, by)).rejects.toMatchObject({ code: 'CONFLICT', fix: expect.stringContaining('file') });
    await grid.close();
  });
});

it('a job that had started can be retried after its dependency was deleted', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    let isWell = true;
    const seen: unknown[] = [];
    await grid.addDevice('only', ({ input }) => {
      seen.push(input.map(({ sha256 }) => sha256));
      return isWell ? { output: new Uint8Array([1]) } : 'fails';
    });
    await grid.submit(FIRST, 1, 1);
    await stage.host.advance(2_000);
    isWell = false;
    await grid.submit(NEXT, 1, 1, { changes: { shards: { outputsOf: FIRST }, maxFailures: 1 } });
    await stage.host.advance(2_000);
    expect(await grid.store.findJob(NEXT)).toMatchObject({ state: 'failed' });
    await grid.jobService.remove(FIRST, null);
    isWell = true;
    await grid.jobService.retry(NEXT, AGAIN, by);
    // The order to erase the deleted job must have reached the device before the end.
    await stage.host.advance(2_100);
    expect(await grid.store.findJob(AGAIN)).toMatchObject({ state: 'done' });
    expect(seen.at(-1)).toEqual(seen.at(-2));
    await grid.close();
  });
});

it('a job that was cancelled before any attempt can be retried after its dependency was deleted', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    const device = await grid.addDevice('only', () => ({ output: new Uint8Array([1]) }));
    await grid.submit(FIRST, 1, 1);
    await stage.host.advance(2_000);
    device.cut({ loseWork: true });
    await grid.submit(NEXT, 1, 1, { changes: { shards: { outputsOf: FIRST } } });
    await stage.host.advance(2_000);
    expect(await grid.store.findJob(NEXT)).toMatchObject({ state: 'running' });
    const cancelled = grid.jobService.control(NEXT, 'cancel', null);
    await stage.host.advance(1_000);
    await cancelled;
    await grid.jobService.remove(FIRST, null);
    device.connect();
    await grid.jobService.retry(NEXT, AGAIN, by);
    await stage.host.advance(2_000);
    expect(await grid.store.findJob(AGAIN)).toMatchObject({ state: 'done' });
    await grid.close();
  });
});

it('a job that cannot be retried without a deleted dependency reports that cause', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    await grid.submit(FIRST, 1, 1);
    await grid.submit(NEXT, 1, 1, { changes: { shards: { outputsOf: FIRST } } });
    for (const id of [NEXT, FIRST]) {
      const cancelled = grid.jobService.control(id, 'cancel', null);
      await stage.host.advance(1_000);
      await cancelled;
    }
    await grid.jobService.remove(FIRST, null);
    await expect(grid.jobService.retry(NEXT, AGAIN, by)).rejects.toMatchObject({
      code: 'NOT_FOUND',
      message: expect.stringContaining(`needs job ${FIRST}, which is deleted`),
      fix: expect.stringContaining('submit that job again'),
    });
    await grid.close();
  });
});
