import { expect, it } from 'vitest';

import { Constraints } from '#contract/jobs/requirements.ts';
import { officeGrid, type OfficeMachine } from '#tests/support/office-grid.ts';

const SECOND = 1_000;
const HOUR = 3_600_000;
const ANN = { tenant: 'default', name: 'ann' };
const server = (slots: number): OfficeMachine => ({ isServer: true, capabilities: { slots, cores: slots } });
const using = (matlab: number) => ({ resources: { uses: { matlab } } });

it.each([
  ['default', 1],
  ['physics', 1],
  ['default', 3],
  ['physics', 3],
])('gives freed licences to a job of someone with a larger share in %s that needs %i', async (tenant, amount) => {
  const office = await officeGrid(1);
  await office.add(server(8));
  await office.store.setCountedResource('matlab', 3);
  await office.submit(4, HOUR, {}, tenant, 'bob');
  await office.submit(200, (shard) => 3 * SECOND + 700 * (shard % 3), using(1), 'default', 'ann');
  await office.pass(5 * SECOND);
  const job = await office.submit(1, SECOND, using(amount), tenant, 'bob');
  expect(await office.finish(job, SECOND)).toBeLessThan(12 * SECOND);
});

it('shares a licence between jobs that have no machine in common', async () => {
  const office = await officeGrid(1);
  const only = async () => ({ ...using(1), constraints: Constraints.parse({ excludeDevices: [(await office.add(server(2))).id] }) });
  const ofAnn = await only();
  const ofBob = await only();
  await office.store.setCountedResource('matlab', 1);
  await office.submit(200, 3_300, ofAnn, 'default', 'ann');
  await office.pass(SECOND);
  expect(await office.finish(await office.submit(1, SECOND, ofBob, 'physics', 'bob'), SECOND)).toBeLessThan(10 * SECOND);
});

it('keeps no licence for a job that needs more than the lowered count', async () => {
  const office = await officeGrid(1);
  await office.store.setCountedResource('matlab', 3);
  await office.submit(50, SECOND, using(3));
  await office.store.setCountedResource('matlab', 2);
  await office.add(server(4));
  expect(await office.finish(await office.submit(4, SECOND, using(1)), SECOND)).toBeLessThan(5 * SECOND);
});

it('uses all of a person’s cores for short shards, and leaves the others to a colleague', async () => {
  const office = await officeGrid(1);
  await office.add(server(2));
  await office.store.changePersonLimits(ANN, { maxCores: 4 });
  const job = await office.submit(200, 200, {}, 'default', 'ann');
  await office.pass(SECOND);
  await office.add(server(6));
  expect(await office.finish(await office.submit(4, SECOND, {}, 'default', 'bob'), SECOND)).toBeLessThan(2 * SECOND);
  const ms = await office.finish(job, SECOND);
  expect(ms).toBeGreaterThan(10 * SECOND);
  expect(ms).toBeLessThan(13 * SECOND);
});

it('makes no room for a job that a limit holds, until the limit is lifted', async () => {
  const office = await officeGrid(1, 5 * SECOND);
  const agent = await office.add(server(2));
  await office.store.changePersonLimits(ANN, { maxCores: 0 });
  await office.submit(2, HOUR, {}, 'default', 'bob');
  await office.pass(SECOND);
  const job = await office.submit(1, SECOND, {}, 'default', 'ann');
  await office.pass(200 * SECOND);
  expect(agent.programs.map(({ state }) => state)).toEqual(['running', 'running']);
  await office.store.changePersonLimits(ANN, { maxCores: null });
  expect(await office.finish(job, SECOND)).toBeLessThan(240 * SECOND);
});
