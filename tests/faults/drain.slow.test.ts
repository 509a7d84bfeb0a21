import { describe, expect, it } from 'vitest';

import { waitUntil } from '#tests/support/wait-until.ts';
import { submitWalk, type Walk, walkAlone } from '#tests/support/walk-job.ts';

import { startAgents, startTestGrid, untilPresent } from './grid-under-test.ts';

const WALK: Walk = ['200', '16000000', '7'];

describe('a machine that is drained', () => {
  it('checkpoints work that outlasts the grace period, reports when it is empty, and works again when undrained', async () => {
    const grid = await startTestGrid({ logLevel: 'info' });
    const [first] = await startAgents(grid, ['a']);
    const device = first?.device ?? '';
    // No periodic checkpoint falls within the test.
    const id = await submitWalk(grid.client, WALK, 86_400);
    await waitUntil('it runs', async () => (await grid.client.device(device)).running === 1);
    const drained = await grid.corpgrid('drain', device, '--grace', '2', '--json');
    expect([drained.code, JSON.parse(drained.stdout)]).toMatchObject([0, { id: device, state: 'draining' }]);
    await waitUntil('it is empty', async () => (await grid.client.device(device)).drained === true);
    expect((await grid.corpgrid('devices')).stdout).toMatch(/ drained /);
    // There is no other machine, and a drained one gets no work.
    const attempts = async (): Promise<string[][]> => (await grid.client.shard(id, 0)).attempts.map((a) => [a.device, a.state]);
    await waitUntil('its shard was released', async () => (await attempts())[0]?.[1] === 'released');
    expect([await attempts(), (await grid.client.job(id)).state]).toEqual([[[device, 'released']], 'running']);

    const second = await grid.startAgent('b');
    await untilPresent(grid, [second.device]);
    await waitUntil('the job is done', async () => (await grid.client.job(id)).state === 'done', 200_000);
    expect(grid.coordinator.output()).toContain('a shard resumes from a checkpoint');
    expect(await attempts()).toEqual([
      [device, 'released'],
      [second.device, 'voted'],
    ]);
    const output = await (await grid.client.output(id, 0)).arrayBuffer();
    expect(Buffer.from(output).equals(walkAlone(WALK))).toBe(true);

    const back = JSON.parse((await grid.corpgrid('undrain', device, '--json')).stdout) as object;
    expect(back).toMatchObject({ state: 'present' });
    expect(back).not.toHaveProperty('drained');
  });
});
