import { describe, expect, it } from 'vitest';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';
import { GPU, HOST, HOUR, MINUTE, SECOND, team } from '#tests/support/team-grid.ts';

const CALLS = { network: { grid: true } };
const RETRIES = { maxFailures: 3 };
const ORDER = { model: 'qwen', sha256: 'a'.repeat(64), port: 8000, startSeconds: 900 };
const serverFor = (claimant: string) => ({ server: { order: ORDER, purpose: { claimant, limits: {} } } });
const SERVER = serverFor('request');
const cores = (cores: number) => ({ resources: { cores } });
const memory = (memoryMiB: number) => ({ resources: { memoryMiB } });

describe('a model server', () => {
  it.for([
    ['shards that call models', CALLS, SERVER],
    ['shards that also reach other hosts', { network: { grid: true, allow: [HOST] } }, SERVER],
    ['shards that send flex requests', CALLS, serverFor('batch')],
    ['shards that wait for its build', CALLS, { forServer: true }],
  ] as const)('starts at once beside %s, which keep all slots', async ([, changes, purpose]) => {
    const grid = await team({ slots: 2 });
    const calling = await grid.run('ann', 6, 10 * MINUTE, changes);
    const server = await grid.run('admin', 1, 9 * HOUR, { ...purpose, ...cores(2) });
    expect([calling, server].map(grid.running)).toEqual([2, 1]);
    await grid.pass(25 * MINUTE);
    expect([await grid.ends(calling), grid.running(server), grid.suspensions()]).toEqual([{ voted: 4, leased: 2 }, 1, 0]);
  });

  it('starts beside its callers although a large job has reserved their machine', async () => {
    const grid = await team({ slots: 4 });
    await grid.run('ann', 4, HOUR, CALLS);
    await grid.run('bob@sales', 1, HOUR, cores(2));
    await grid.pass(MINUTE);
    expect(grid.running(await grid.run('admin', 1, HOUR, serverFor('batch')))).toBe(1);
  });

  it('shares its cores with further callers while a suspended shard waits for them', async () => {
    const grid = await team({ slots: 2 });
    await grid.run('bob', 1, HOUR);
    const calling = await grid.run('ann', 5, MINUTE, CALLS);
    const server = await grid.run('admin', 1, HOUR, { ...SERVER, ...cores(2) });
    await grid.pass(10 * MINUTE);
    expect([await grid.ends(calling), grid.running(server)]).toEqual([{ voted: 5 }, 1]);
  });

  it('gets room although its tenant is above a lowered quota', async () => {
    const grid = await team({ slots: 3 });
    await grid.run('ann', 2, 9 * HOUR, CALLS);
    await grid.run('bob@sales', 1, 9 * HOUR);
    await grid.store.setTenantPolicy('default', { ...DEFAULT_POLICY, maxRunning: 1 }, 0);
    await grid.pass(2 * HOUR);
    const server = await grid.run('admin', 1, HOUR, { ...SERVER, ...cores(3) });
    await grid.pass(MINUTE);
    expect(grid.running(server)).toBe(1);
  });

  it('takes the GPU of one of two jobs with a single shard', async () => {
    const grid = await team({ slots: 1, gpus: 1 }, { slots: 1, gpus: 1 });
    for (const person of ['ann', 'bob']) await grid.run(person, 1, HOUR, { ...CALLS, ...GPU });
    const server = await grid.run('admin', 1, HOUR, { ...SERVER, ...GPU });
    await grid.pass(MINUTE);
    expect(grid.running(server)).toBe(1);
  });

  it('takes a caller’s GPU only once, although another job keeps running', async () => {
    const grid = await team({ slots: 1, gpus: 1 }, { slots: 1, gpus: 1 });
    await grid.run('ann', 1, 9 * HOUR, { ...CALLS, ...GPU });
    await grid.pass(HOUR);
    const calling = await grid.run('bob', 1, HOUR, { ...CALLS, ...GPU });
    await grid.finish(await grid.run('admin', 1, MINUTE, { ...SERVER, ...GPU }), 10 * SECOND);
    await grid.pass(5 * SECOND);
    const server = await grid.run('admin', 1, MINUTE, { ...SERVER, ...GPU });
    await grid.pass(MINUTE);
    expect([await grid.ends(calling), await grid.obstacles(server)]).toEqual([{ released: 1, leased: 1 }, ['callers']]);
  });

  it.for([GPU, memory(10_000)])('does not blame a small caller for the lack of %j', async (needs) => {
    const grid = await team({ slots: 2, gpus: 1, memoryMiB: 16_384 });
    await grid.run('ann', 1, HOUR, CALLS);
    const holder = await grid.run('bob', 1, HOUR, { ...CALLS, ...needs });
    const server = await grid.run('admin', 1, HOUR, { ...SERVER, ...needs });
    expect((await grid.blocks(server))?.callers).toEqual([holder]);
  });

  it('leaves a quota of one shard to its caller', async () => {
    const grid = await team({ slots: 4 });
    await grid.store.setTenantPolicy('default', { ...DEFAULT_POLICY, maxRunning: 1 }, 0);
    const calling = await grid.run('ann', 3, 10 * MINUTE, CALLS);
    const server = await grid.run('admin', 1, 9 * HOUR, SERVER);
    await grid.pass(15 * MINUTE);
    expect([await grid.ends(calling), grid.running(server), grid.suspensions()]).toEqual([{ voted: 1, leased: 1 }, 1, 0]);
  });

  it('takes its cores from other jobs, and gives them back', async () => {
    const grid = await team({ slots: 4 });
    const calling = await grid.run('ann', 1, 9 * HOUR, CALLS);
    const other = await grid.run('bob', 9, 9 * HOUR);
    const server = await grid.run('admin', 1, HOUR, { ...SERVER, ...cores(2) });
    await grid.pass(MINUTE);
    expect([calling, other, server].map(grid.running)).toEqual([1, 2, 1]);
    await grid.pass(HOUR);
    expect([calling, other, server].map(grid.running)).toEqual([1, 3, 0]);
  });

  it.for([
    ['one machine', [{ slots: 2, gpus: 2 }]],
    ['two machines', Array.from({ length: 2 }, () => ({ slots: 1, gpus: 1 }))],
  ] as const)('takes the GPU of one of two callers on %s', async ([, machines]) => {
    const grid = await team(...machines);
    const calling = await grid.run('ann', 2, 10 * MINUTE, { ...CALLS, ...GPU });
    const server = await grid.run('admin', 1, 9 * HOUR, { ...SERVER, ...GPU });
    await grid.finish(calling, MINUTE);
    expect([await grid.ends(calling), grid.running(server)]).toEqual([{ released: 1, voted: 2 }, 1]);
  });

  it('suspends a caller for its unused memory, and that runs again if it then fails', async () => {
    let [calling, attempts] = ['', 0];
    const answer = ({ job }: AttemptSpec) => (job === calling && attempts++ === 1 ? { fails: 'timeout' } : undefined);
    const grid = await team({ slots: 2, memoryMiB: 16_384, answer });
    calling = await grid.submit(2, 50 * SECOND, { ...CALLS, ...memory(6_000) });
    await grid.pass(20 * SECOND);
    const server = await grid.run('admin', 1, HOUR, { ...SERVER, ...memory(6_000) });
    await grid.finish(calling, MINUTE);
    expect([await grid.ends(calling), grid.running(server), grid.suspensions()]).toEqual([{ released: 1, voted: 2 }, 1, 1]);
  });

  it.for([
    ['GPU', {}, GPU],
    ['GPU, even with retries', RETRIES, GPU],
    ['GPU, even at a negative priority', { ...RETRIES, priority: -1 }, GPU],
    ['memory', RETRIES, memory(10_000)],
  ] as const)('does not take the last caller’s %s', async ([, changes, needs]) => {
    const grid = await team({ slots: 4, gpus: 1, memoryMiB: 16_384 });
    await grid.run('bob', 1, HOUR, CALLS);
    await grid.run('bob', 1, HOUR);
    const calling = await grid.run('ann', 1, HOUR, { ...CALLS, ...changes, ...needs });
    const server = await grid.run('admin', 1, HOUR, { ...SERVER, ...needs });
    await grid.pass(10 * MINUTE);
    expect([await grid.obstacles(server), await grid.ends(calling), grid.suspensions()]).toEqual([['callers'], { leased: 1 }, 0]);
  });
});
