import { describe, expect, it } from 'vitest';

import { waitUntil } from '#tests/support/wait-until.ts';
import { submitWalk, type Walk, walkAlone } from '#tests/support/walk-job.ts';

import { startAgents, startTestGrid, untilPresent } from './grid-under-test.ts';

const STEPS = 200;
/** The shard takes seven seconds on an idle machine with two cores, so that the kill happens while it runs. */
const WALK: Walk = [String(STEPS), '16000000', '7'];

/** Fields of the coordinator's log lines with this text. */
function reported(output: string, text: string): { steps: number; device: string; of?: string }[] {
  const lines = output.split('\n').filter((line) => line.includes(text));
  return lines.map((line) => JSON.parse(line) as { steps: number; device: string; of?: string });
}

describe('a checkpoint', () => {
  it('lets another agent resume a killed agent’s attempt, with the same output', async () => {
    const grid = await startTestGrid({ logLevel: 'info' });
    const [first] = await startAgents(grid, ['a']);
    const id = await submitWalk(grid.client, WALK, 1);
    await waitUntil('a checkpoint is kept', () => reported(grid.coordinator.output(), 'checkpoint kept').length >= 2);
    await first?.kill();
    const [, kept] = reported(grid.coordinator.output(), 'checkpoint kept');
    expect((await grid.client.job(id)).state).toBe('running');

    const second = await grid.startAgent('b');
    await untilPresent(grid, [second.device]);
    await waitUntil('the job is done', async () => (await grid.client.job(id)).state === 'done', 200_000);

    const [taken] = reported(grid.coordinator.output(), 'a shard resumes from a checkpoint');
    expect(taken).toMatchObject({ device: second.device, of: first?.device });
    // What the first agent had done by then was not run again.
    expect(taken?.steps).toBeGreaterThanOrEqual(kept?.steps ?? STEPS);
    expect(taken?.steps).toBeLessThan(STEPS);
    const output = await (await grid.client.output(id, 0)).arrayBuffer();
    expect(Buffer.from(output).equals(walkAlone(WALK))).toBe(true);
  });
});
