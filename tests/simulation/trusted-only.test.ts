import { expect, it } from 'vitest';

import { Constraints } from '#contract/jobs/requirements.ts';
import { withSystem } from '#tests/support/actors.ts';
import type { Answer } from '#tests/support/simulated-device.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';
const honest: Answer = () => ({ output: new Uint8Array([1]) });

it('runs a job with constraints.trusted on trusted devices only, and says why it waits', async () => {
  await withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    await grid.addDevice('desktop', honest);
    await grid.submit(JOB, 8, 1, { changes: { constraints: Constraints.parse({ trusted: true }) } });
    await stage.host.advance(30_000);
    expect(await grid.store.attemptsOf(JOB, null)).toEqual([]);
    const why = grid.jobService.why(JOB, null, null);
    await stage.host.settle();
    expect(JSON.stringify(await why)).toContain('untrusted');

    const server = await grid.addDevice('server', honest, { trusted: true });
    await stage.host.advance(30_000);
    expect(await grid.store.findJob(JOB)).toMatchObject({ state: 'done' });
    expect(new Set((await grid.store.attemptsOf(JOB, null)).map(({ device }) => device))).toEqual(new Set([server.id]));
    await grid.close();
  });
});
