import { randomUUID } from 'node:crypto';
import path from 'node:path';

import { expect, it } from 'vitest';

import type { UsageTotals } from '#contract/api/usage-totals.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { readPostmasterPid } from '#runtime/database/embedded/postmaster-pid.ts';
import { connect } from '#sdk/index.ts';
import type { Grid } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startAgents, startTestGrid, untilPresent } from './grid-under-test.ts';

const SHARDS = 14;
const CORES = 0.5;

async function submit({ client }: Grid, run: string, count: number): Promise<string> {
  const fields = { shards: { count }, trust: { quorum: 1 }, resources: { cores: CORES }, limits: { memoryMiB: 128 } };
  return (await client.submit({ id: randomUUID(), spec: JobSpec.parse({ version: 1, name: 'naps', run, ...fields }) })).id;
}

async function usage(grid: Grid, ...flags: string[]): Promise<UsageTotals> {
  const { stdout, stderr } = await grid.corpgrid('usage', '--jobs', '--since', '7d', '--json', ...flags);
  expect(stderr).toBe('');
  return JSON.parse(stdout) as UsageTotals;
}

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

it('usage equals the sum over attempts when an agent, the coordinator and PostgreSQL are killed', { timeout: 230_000 }, async () => {
  const grid = await startTestGrid();
  const { client } = grid;
  let [victim] = await startAgents(grid, ['a', 'b']);
  const device = victim?.device ?? '';
  // Longer than the shards that are queued on devices, so that each interrupted attempt counts. The agent measures from the
  // sandbox's notice of the start, which may arrive late, so the command runs a little longer than the 2.5 s that must be counted.
  const job = await submit(grid, 'sleep 2.75', SHARDS);
  const accepted = async (): Promise<number> => {
    const counts = (await client.job(job).catch(() => null))?.counts;
    return counts === undefined ? 0 : counts.provisional + counts.sealed;
  };
  const until = (count: number) => waitUntil(`${count} shards are accepted`, async () => (await accepted()) >= count);
  const attempts = async () =>
    (await Promise.all(Array.from({ length: SHARDS }, (_, n) => client.shard(job, n)))).flatMap((one) => one.attempts);

  await until(2);
  // A kill between a vote and the next lease interrupts nothing.
  while (!(await attempts()).some(({ state }) => state === 'suspect' || state === 'expired')) {
    await waitUntil('the agent runs a shard', async () => (await client.device(device)).running > 0);
    await victim?.kill();
    victim = await grid.startAgent('a');
    await untilPresent(grid, [device]);
  }
  await until(6);
  await grid.coordinator.kill();
  await grid.restartCoordinator();
  await until(10);
  const server = await readPostmasterPid(path.join(grid.folder, 'data', 'pg18'));
  if (server === null) throw new Error('PostgreSQL does not run');
  process.kill(server.pid, 'SIGKILL');
  await until(SHARDS);
  await waitUntil('the job is done', async () => (await client.job(job)).state === 'done');

  const all = await attempts();
  const reports = await client.shardReports(job, 0, SHARDS);
  const leaseSeconds = (states: RegExp, of: string | undefined): number =>
    sum(
      all
        .filter((one) => one.device === of && states.test(one.state))
        .map(({ leasedAt, endedAt }) => ((endedAt ?? leasedAt) - leasedAt) / 1_000),
    );
  const byDevice = await usage(grid, '--by', 'device');
  expect(byDevice.total.shards).toBe(SHARDS);
  expect(byDevice.rows.map(({ name }) => name).toSorted()).toEqual(['a', 'b']);
  for (const { id, shards, coreHours, lostCoreHours } of byDevice.rows) {
    const own = reports.filter((report) => report.device === id);
    const unreported = own.filter(({ seconds }) => seconds === null).length;
    const unmeasured = all.filter((one) => one.device === id && /released|refused/.test(one.state)).length;
    const surplus = (coreHours * 3_600) / CORES - sum(own.map(({ seconds }) => seconds ?? 0));
    expect(shards).toBe(own.length);
    // A killed coordinator can lose a report, but not the time in the vote. An attempt that was no longer needed counts for its lease.
    if (unreported + unmeasured === 0) expect(surplus).toBeCloseTo(0, 6);
    expect(surplus).toBeGreaterThan(unreported * 2.5 - 1e-6);
    expect(surplus).toBeLessThan(unreported * 4 + leaseSeconds(/released|refused/, id) + 1e-6);
    expect((lostCoreHours * 3_600) / CORES).toBeLessThan(leaseSeconds(/expired|released|refused/, id) + 1e-6);
  }
  expect(byDevice.rows.find(({ id }) => id === device)?.lostCoreHours).toBeGreaterThan(0);

  await grid.corpgrid('delete', job);
  await grid.corpgrid('objects', 'sweep');
  await grid.coordinator.kill();
  await grid.restartCoordinator();
  for (const by of ['tenant', 'key', 'pool', 'day']) {
    const { rows } = await usage(grid, '--by', by);
    for (const figure of ['shards', 'coreHours', 'lostCoreHours'] as const)
      expect(sum(rows.map((row) => row[figure])), `${figure} by ${by}`).toBeCloseTo(byDevice.total[figure], 12);
  }
});

it('usage is reported with its worth by the CLI, the SDK and the metrics, to the roles that may see it', async () => {
  const grid = await startTestGrid();
  const { client, url } = grid;
  await startAgents(grid, ['desk']);
  const job = await submit(grid, 'sleep 0.2', 3);
  await waitUntil('the job is done', async () => (await client.job(job)).state === 'done');
  const seconds = sum((await client.shardReports(job, 0, 3)).map((report) => report.seconds ?? 0));
  const keyOf = async (role: string) => (await client.createKey({ name: role, tenant: 'finance', role })).key;
  const [auditor, viewer] = [await keyOf('auditor'), await keyOf('viewer')];
  const as = (key: string, ...args: string[]) => runCorpgrid(args, { CORPGRID_URL: url, CORPGRID_KEY: key });

  expect((await grid.corpgrid('prices', 'set', '--core-hour', '36000', '--currency', 'eur')).stdout).toMatch(
    /UNIT +EUR\na core-hour +36000/,
  );
  expect(await as(auditor, 'prices', 'delete')).toMatchObject({ stderr: expect.stringContaining('can only read usage') });
  expect((await as(auditor, 'usage', '--jobs')).stdout).toMatch(/^TENANT +SHARDS +CORE-HOURS .* WORTH\ndefault +3 .* €\d+\.\d\d\n$/);
  expect((await as(auditor, 'devices', 'history', 'desk', '--limit', '5')).stdout).toContain(`naps (${job.slice(0, 8)})`);
  expect((await as(viewer, 'usage', '--jobs', '--tenant', 'default')).stdout).toMatch(/^no usage from/);
  expect((await as(viewer, 'devices', 'history', 'desk', '--json')).stdout.trim()).toBe('[]');
  expect((await usage(grid, '--of', 'nobody')).rows).toEqual([]);
  expect((await grid.corpgrid('usage', '--jobs', '--from', '2020-01-01', '--to', '2021-01-01')).stdout).toBe(
    'no usage from 2020-01-01 through 2020-12-31 (UTC)\n',
  );
  expect(await grid.corpgrid('usage', '--by', 'device', '--of', 'ann')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('key and device'),
  });
  expect(await grid.corpgrid('usage', '--by', 'colour')).toMatchObject({ code: 2, stderr: expect.stringContaining('tenant, key, pool') });

  const sdk = await connect({ url, key: auditor });
  const { rows } = await sdk.usage.totals({ by: 'device', device: 'desk', from: new Date(0) });
  expect(rows).toMatchObject([{ name: 'desk', shards: 3, gpuHours: 0, worth: expect.closeTo(seconds * CORES * 10, 6) }]);
  expect(await sdk.usage.ofDevice('desk')).toMatchObject([{ job: { id: job, name: 'naps' }, tenant: 'default' }]);

  const metrics = async (key: string) => (await fetch(`${url}/metrics`, { headers: { authorization: `Bearer ${key}` } })).text();
  expect((await metrics(auditor)).split('\n')).toContain('corpgrid_usage_shards_total{tenant="default"} 3');
  expect(await metrics(viewer)).not.toMatch(/tenant="|pool="/);
});
