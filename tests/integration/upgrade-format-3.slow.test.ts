import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTree } from '#tests/support/environments.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { installRelease } from '#tests/support/release.ts';
import { CORPGRID, runCorpgrid } from '#tests/support/run-corpgrid.ts';

import { pythonWith } from '../../scripts/python.ts';

/** What release 889ad600 was the first to store. upgrade.slow.test.ts has what all releases share. */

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
  'open.mjs': `
    const { connect } = await import(process.argv[2] + '/sdk/index.ts');
    const { id } = await (await connect()).open({ run: ['sh'], workdir: false, idleSeconds: 3_600 });
    process.stdout.write(id, () => process.exit());`,
  'calls.py': `
import os, corpgrid
with corpgrid.Executor(1, memory="256M", progress=False) as executor:
    print(executor.submit(pow, 3, 2).result())
    print(executor.submit(os._exit, 7).exception())`,
};
const FAILING = ['run', '--no-workdir', '--output', 'left.txt', '--', 'sh', '-c', 'echo a > left.txt; echo boom >&2; exit 3'];
const WITH_SIX = ['run', '--no-workdir', '--pip', 'six==1.16.0', '--', 'python', '-c', 'import six; print(six.__version__)'];

let released: string;
let grid: Grid;
let oldAgent: AgentProcess;
let failed: JobSummary;
let openJob: string;
/** By route, the release's response before the upgrade. */
const stored = new Map<string, unknown>();

const login = (): Record<string, string> => ({ CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey });
const project = (): string => path.join(grid.folder, 'project');

async function cli(program: string, args: readonly string[], expected = 0): Promise<string> {
  const { code, stdout, stderr } = await runCorpgrid([...args], login(), project(), program);
  expect(code, `corpgrid ${args.join(' ')}: ${stdout}${stderr}`).toBe(expected);
  return stdout;
}

const add = async (program: string, n: number): Promise<number> =>
  Number(await cli(program, ['deployments', 'call', 'shop', 'counter', 'a', 'add', String(n)]));

/** Runs a script with the clients of a program's release, and returns what it prints. */
async function withClientsOf(program: string, interpreter: string, script: string): Promise<string> {
  const root = path.resolve(program, '../..');
  const env = { ...process.env, ...login(), CORPGRID_CREDENTIALS: 'none', PYTHONPATH: path.join(root, 'sdk/python/src') };
  return (await promisify(execFile)(interpreter, [script, root], { cwd: project(), env })).stdout;
}

/** What the TypeScript and the Python client print for a call that returns, and for one that ends its worker. */
async function callsOf(program: string): Promise<string[]> {
  return [await withClientsOf(program, process.execPath, 'calls.mjs'), await withClientsOf(program, pythonWith('dev'), 'calls.py')];
}

const CALLS = [
  '9\nthe call failed twice: the program ended with exit code 7\n',
  expect.stringMatching(/^9\nThe call ended its worker on \w+: the program ended with exit code 7\n$/),
];

async function runShard(input: string, first: number): Promise<void> {
  await grid.plainClient.appendShards(openJob, { first, shards: [{ inputBase64: btoa(input) }] });
  await grid.plainClient.nextResults(openJob, { cursor: first === 0 ? '' : `0-${first - 1}` });
}

beforeAll(async () => {
  released = installRelease('889ad600');
  grid = await startGrid({ program: released });
  const { token } = await grid.plainClient.post<{ token: string }>('/api/tokens', { name: 'old', trusted: true });
  oldAgent = await grid.startAgent('old', { program: released, slots: 3, environment: { CORPGRID_TOKEN: token } });
  await untilPresent(grid, [oldAgent.device]);
  writeTree(project(), FILES);
  await grid.plainClient.put(`/api/builders/${oldAgent.device}`, {});
  await grid.plainClient.setSecret('WORD', 'open sesame');
  for (const args of [
    ['pools', 'create', 'finance', '--tenants', 'finance'],
    ['pools', 'set', 'finance', '--memory', '4G'],
    ['prices', 'set', '--core-hour', '2', '--currency', 'eur'],
    ['deploy', 'counters.mjs', '--name', 'shop', '--no-environment'],
  ])
    await cli(released, args);
  expect(await add(released, 5)).toBe(5);
  expect(await callsOf(released)).toEqual(CALLS);
  failed = JSON.parse(await cli(released, FAILING.toSpliced(1, 0, '--json'), 1)) as JobSummary;
  const erased = JSON.parse(await cli(released, ['run', '--json', '--no-workdir', '--', 'true'])) as JobSummary;
  await cli(released, ['erase', erased.id, '--wait']);
  openJob = await withClientsOf(released, process.execPath, 'open.mjs');
  await cli(released, WITH_SIX);
  await runShard('echo one', 0);
  await runShard('kill -SEGV $$', 1);

  const routes = ['pools', 'usage/prices', 'usage/totals', 'secrets', 'environments', 'erasures', 'deployments/shop/entities/counter/a'];
  for (const route of [...routes, `jobs/${failed.id}/shards`]) stored.set(route, await grid.plainClient.get(`/api/${route}`));
  expect(await grid.coordinator.stop()).toBe(0);
  expect(await oldAgent.stop()).toBe(0);
  await grid.restartCoordinator();
  await untilPresent(grid, [(await grid.startAgent('old', { slots: 3 })).device]);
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

it('gives a job a stored secret', async () => {
  await cli(CORPGRID, ['run', '--no-workdir', '--secret', 'WORD', '--', 'sh', '-c', 'test "$WORD" = "open sesame"']);
});

it('continues an entity from its state', async () => {
  expect(await add(CORPGRID, 1)).toBe(6);
});

it('gives the failures that the release stored, and new ones, the same fields', async () => {
  const message = 'the program ended with exit code 3';
  const again = JSON.parse(await cli(CORPGRID, FAILING.toSpliced(1, 0, '--json'), 1)) as JobSummary;
  for (const { id } of [failed, again]) {
    expect((await grid.client.job(id)).failure).toEqual({ shard: 0, message: expect.stringMatching(`${message}$`) as string });
    expect((await grid.client.shardReports(id, 0))[0]?.failure).toEqual({
      cause: 'exit',
      exitCode: 3,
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

it('runs a command in the environment that the release stored, and functions', async () => {
  expect(await cli(CORPGRID, WITH_SIX)).toBe('1.16.0\n');
  expect(await grid.client.get('/api/environments')).toHaveLength(2);
  expect(await callsOf(CORPGRID)).toEqual(CALLS);
});
