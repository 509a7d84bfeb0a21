import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { connect } from '#sdk/index.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTree } from '#tests/support/environments.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { installRelease } from '#tests/support/release.ts';
import { CORPGRID, runCorpgrid } from '#tests/support/run-corpgrid.ts';

import { pythonWith } from '../../scripts/python.ts';

/** What release 889ad600 was the first to store, and its function clients. upgrade.slow.test.ts has what all releases share. */

const FILES = {
  'counters.mjs': `
    import { ask, defineActor, protocol } from 'corpgrid/actors';
    export const counters = defineActor({
      protocol: protocol('counter', { add: ask(), timerDue: ask() }),
      start: (_context, entity, total = entity.state ?? 0) => ({
        async add(n) { await entity.save((total += n)); await entity.setTimer('later', 86_400_000); return total; },
        timerDue() {},
      }),
    });`,
  'square.mjs': 'export default (n) => (n < 0 ? process.exit(7) : n * n);',
  'calls.mjs': `
    const { connect } = await import(process.argv[2] + '/sdk/index.ts');
    const workers = await (await connect()).workers({ module: 'square.mjs', environment: false, output() {} });
    const settled = await Promise.allSettled([3, -1].map((n) => workers.run(n)));
    await workers.close();
    console.log(settled.map(({ value, reason }) => value ?? reason.message).join('\\n'));`,
  'calls.py': `
import os, corpgrid
with corpgrid.Executor(1, memory="256M", progress=False) as executor:
    print(executor.submit(pow, 3, 2).result())
    print(executor.submit(os._exit, 7).exception())`,
};
const FAILING = ['run', '--no-workdir', '--output', 'left.txt', '--', 'sh', '-c', 'echo a > left.txt; echo boom >&2; exit 3'];

let released: string;
let grid: Grid;
let oldAgent: AgentProcess;
let failed: JobSummary;
let openJob: string;
/** By route, the release's response before the upgrade. */
const stored = new Map<string, unknown>();
let againstRelease: string[];

const login = (): Record<string, string> => ({ CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey });
const project = (): string => path.join(grid.folder, 'project');

async function cli(program: string, args: readonly string[], expected = 0): Promise<string> {
  const { code, stdout, stderr } = await runCorpgrid([...args], login(), project(), program);
  expect(code, `corpgrid ${args.join(' ')}: ${stdout}${stderr}`).toBe(expected);
  return stdout;
}

const add = async (program: string, n: number): Promise<number> =>
  Number(await cli(program, ['deployments', 'call', 'shop', 'counter', 'a', 'add', String(n)]));

/** What the TypeScript and the Python client of a program's release print for a call that returns, and for one that ends its worker. */
async function callsOf(program: string): Promise<string[]> {
  const root = path.resolve(program, '../..');
  const env = { ...process.env, ...login(), CORPGRID_CREDENTIALS: 'none', PYTHONPATH: path.join(root, 'sdk/python/src') };
  const run = async (file: string, ...args: string[]) => (await promisify(execFile)(file, args, { cwd: project(), env })).stdout;
  return [await run(process.execPath, 'calls.mjs', root), await run(pythonWith('dev'), 'calls.py')];
}

const CALLS = [
  '9\nthe call failed twice: the program ended with exit code 7\n',
  expect.stringMatching(/^9\nThe call ended its worker on \w+: the program ended with exit code 7\n$/),
];

async function runShard(input: string, first: number): Promise<void> {
  await grid.client.appendShards(openJob, { first, shards: [{ inputBase64: btoa(input) }] });
  await grid.client.nextResults(openJob, { cursor: first === 0 ? '' : `0-${first - 1}` });
}

beforeAll(async () => {
  released = installRelease('889ad600');
  grid = await startGrid({ program: released });
  const { token } = await grid.client.post<{ token: string }>('/api/tokens', { name: 'old', trusted: true });
  oldAgent = await grid.startAgent('old', { program: released, slots: 3, environment: { CORPGRID_TOKEN: token } });
  await untilPresent(grid, [oldAgent.device]);
  writeTree(project(), FILES);
  await grid.client.put(`/api/builders/${oldAgent.device}`, {});
  await grid.client.setSecret('WORD', 'open sesame');
  for (const args of [
    ['pools', 'create', 'finance', '--tenants', 'finance'],
    ['pools', 'set', 'finance', '--memory', '4G'],
    ['prices', 'set', '--core-hour', '2', '--currency', 'eur'],
    ['deploy', 'counters.mjs', '--name', 'shop', '--no-environment'],
  ])
    await cli(released, args);
  expect(await add(released, 5)).toBe(5);
  againstRelease = await callsOf(CORPGRID);
  // The released client also builds the packages that the program does not import, so it has its own environment.
  expect(await callsOf(released)).toEqual(CALLS);
  failed = JSON.parse(await cli(released, FAILING.toSpliced(1, 0, '--json'), 1)) as JobSummary;
  const erased = JSON.parse(await cli(released, ['run', '--json', '--no-workdir', '--', 'true'])) as JobSummary;
  await cli(released, ['erase', erased.id, '--wait']);
  const client = await connect({ url: grid.url, key: grid.adminKey });
  ({ id: openJob } = await client.open({ run: ['sh'], workdir: false, idleSeconds: 3_600 }, { cwd: project() }));
  await runShard('echo one', 0);
  await runShard('kill -SEGV $$', 1);

  const routes = ['pools', 'usage/prices', 'usage/totals', 'secrets', 'environments', 'erasures', 'deployments/shop/entities/counter/a'];
  for (const route of [...routes, `jobs/${failed.id}/shards`]) stored.set(route, await grid.client.get(`/api/${route}`));
  expect(await grid.coordinator.stop()).toBe(0);
  await grid.restartCoordinator();
  await untilPresent(grid, [oldAgent.device]);
}, 600_000);
afterAll(() => endWithoutLeak(grid));

it('has the pools, prices, usage, secrets, environments, erasures, entities and failed files of the release', async () => {
  expect(Object.fromEntries(stored)).toMatchObject({
    pools: [{ name: 'finance' }],
    'usage/totals': { total: { shards: expect.toSatisfy((shards: number) => shards > 0) as number } },
    secrets: [{ name: 'WORD' }],
    environments: [{ state: 'ready' }, { state: 'ready' }],
    erasures: expect.objectContaining({ length: 1 }) as unknown,
    [`jobs/${failed.id}/shards`]: [{ failedOutput: expect.anything() as unknown }],
  });
  for (const [route, before] of stored) expect(await grid.client.get(`/api/${route}`), route).toMatchObject(before as object);
});

it('gives a job of the released CLI a stored secret', async () => {
  await cli(released, ['run', '--no-workdir', '--secret', 'WORD', '--', 'sh', '-c', 'test "$WORD" = "open sesame"']);
});

it('continues an entity from its state, for both CLIs', async () => {
  expect([await add(released, 1), await add(CORPGRID, 1)]).toEqual([6, 7]);
});

it('gives the failures that the release stored, and those that its agent reports, their fields', async () => {
  const message = 'the program ended with exit code 3';
  const again = JSON.parse(await cli(released, FAILING.toSpliced(1, 0, '--json'), 1)) as JobSummary;
  for (const { id } of [failed, again]) {
    expect((await grid.client.job(id)).failure).toEqual({ shard: 0, message: expect.stringMatching(`${message}$`) as string });
    expect((await grid.client.shardReports(id, 0))[0]?.failure).toEqual({
      cause: 'exit',
      message,
      quote: { stream: 'stderr', text: 'boom' },
    });
  }
});

it('continues an open job, and still has its results', async () => {
  await runShard('echo three', 2);
  expect((await grid.client.nextResults(openJob, {})).results).toMatchObject([
    { outputBase64: btoa('one\n') },
    { failure: { cause: 'signal', signal: 'SIGSEGV' } },
    { outputBase64: btoa('three\n') },
  ]);
  await grid.client.closeJob(openJob, 3);
});

it('served the current function clients before the upgrade', () => {
  expect(againstRelease).toEqual(CALLS);
});

it('serves the released function clients on the released agent and on a current one, in the stored environment', async () => {
  expect(await callsOf(released)).toEqual(CALLS);
  expect(await oldAgent.stop()).toBe(0);
  await untilPresent(grid, [(await grid.startAgent('new', { slots: 3 })).device]);
  expect(await callsOf(released)).toEqual(CALLS);
  expect(await grid.client.get('/api/environments')).toHaveLength(2);
});
