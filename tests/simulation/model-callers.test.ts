import { describe, expect, it } from 'vitest';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { GPU, HOST, HOUR, MINUTE, SECOND, team } from '#tests/support/team-grid.ts';

const CALLS = { network: { grid: true } };
const ORDER = { model: 'qwen', sha256: 'a'.repeat(64), port: 8000, startSeconds: 900 };
const SERVER = { server: { order: ORDER, purpose: { claimant: 'request', limits: {} } } };

describe('shards that call the grid’s models, without retries', () => {
  it('are suspended for a model server, and lose no work', async () => {
    const grid = await team({ slots: 2 });
    const calling = await grid.run('ann', 4, 10 * MINUTE, CALLS);
    const server = await grid.run('admin', 1, 9 * HOUR, SERVER);
    await grid.pass(10 * SECOND);
    expect([calling, server].map(grid.running)).toEqual([1, 1]);
    await grid.finish(calling, MINUTE);
    expect([await grid.ends(calling), grid.suspensions()]).toEqual([{ voted: 4 }, 1]);
  });

  it('run again if they fail after that suspension', async () => {
    let [calling, attempts] = ['', 0];
    const answer = ({ job }: AttemptSpec) => (job === calling && attempts++ === 0 ? { fails: 'timeout' } : undefined);
    const grid = await team({ slots: 1, answer });
    calling = await grid.submit(1, 30 * SECOND, CALLS);
    await grid.pass(SECOND);
    await grid.run('admin', 1, 10 * MINUTE, SERVER);
    await grid.finish(calling, MINUTE);
    expect(await grid.ends(calling)).toEqual({ released: 1, voted: 1 });
  });

  it.for([
    ['they hold the GPU that it needs', { slots: 2, gpus: 1 }, { ...CALLS, ...GPU }, GPU, 'progress'],
    ['they also reach other hosts', { slots: 1 }, { network: { grid: true, allow: [HOST] } }, {}, 'effects'],
  ] as const)('keep running if %s', async ([, machine, changes, needs, obstacle]) => {
    const grid = await team(machine);
    const calling = await grid.run('ann', 1, HOUR, changes);
    const server = await grid.run('admin', 1, HOUR, { ...SERVER, ...needs });
    await grid.pass(10 * MINUTE);
    expect([await grid.obstacles(server), await grid.ends(calling), grid.suspensions()]).toEqual([[obstacle], { leased: 1 }, 0]);
  });
});
