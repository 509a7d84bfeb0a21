import { cpSync, globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import type { Finding } from '#bin/doctor/finding.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { connect } from '#sdk/index.ts';
import { installedTool } from '#tests/support/builds/build-grid.ts';
import { writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { pytestInTest } from '#tests/support/pytest-in-test.ts';
import { Wine } from '#tests/support/platforms/wine.ts';
import { type Ended, runCorpgrid } from '#tests/support/run-corpgrid.ts';

import { PYTHON_CLIENT, pythonWith } from '../../../scripts/python.ts';

/** A Linux builder and a Windows agent under Wine, with packages from conda-forge, PyPI and npm. */

const LONG = 900_000;
const PIP = ['--pip', 'pygments,markupsafe'];
/** Not every mirror of conda-forge has Node 26 for Windows. */
const environment = { conda: 'nodejs=22', npm: 'semver@7.7.2' };
const NPM = ['--conda', environment.conda, '--npm', environment.npm];
const FILES = {
  'newest.ts': `import semver from 'semver';
    export default (versions: string[]) => [process.platform, semver.maxSatisfying(versions, '*')];
    export const crash = () => process.exit(7);`,
  'counter.ts': `import { ask, defineActor, protocol } from 'corpgrid/actors';
    export const counter = defineActor({
      protocol: protocol('counter', { add: ask(), crash: ask() }),
      start(_context: unknown, entity: any) {
        let count: number = entity.state ?? 0;
        return { add: async (n: number) => (await entity.save((count += n)), [process.platform, count]), crash: () => process.exit(7) };
      },
    });`,
};

const CLIENT = `import sys, numpy, corpgrid
with corpgrid.Executor(os="any", pip=["numpy", "pandas"], copies=False) as grid:
    sums = {}
    while len(sums) < 2:
        sums.update(grid.map(lambda values: (sys.platform, int(values.sum())), [numpy.arange(10)] * 40))
print(sys.platform, dict(sorted(sums.items())))`;

let grid: Grid;
let wine: Wine;
let cwd: string;

const login = (): Record<string, string> => ({ CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey });
/** The default, where the self-test looks for environments. */
const state = (): string => `${wine.home}\\AppData\\Local\\corpgrid\\agent-state`;
const onWindows = (...args: string[]): Promise<Ended> => runCorpgrid(['run', '--no-workdir', '--os', 'windows', ...args], login(), cwd);

beforeAll(async () => {
  for (const tool of ['micromamba', 'uv'] as const) installedTool(tool);
  [grid, wine] = [await startGrid(), new Wine()];
  writeTree((cwd = path.join(grid.folder, 'project')), FILES);
  // NumPy needs functions that Wine's C runtime lacks. The environment has Microsoft's.
  await wine.run(['reg', 'add', 'HKCU\\Software\\Wine\\AppDefaults\\python.exe\\DllOverrides', '/v', 'ucrtbase', '/d', 'native,builtin']);
  const [builder] = await Promise.all([
    grid.startAgent('linux'),
    wine.startAgent(grid, 'windows', ['--while-in-use', '--slots', '1', '--state', state()]),
  ]);
  await grid.client.put(`/api/builders/${builder.device}`, {});
}, LONG);

afterAll(async () => {
  wine.end();
  await grid.end();
});

it('the CLI of Windows runs a command there', async () => {
  wine.write(`${wine.home}\\work`, [['a.txt', 'from Windows']]);
  const ended = await wine.corpgrid(grid, ['run', '--os', 'windows', '--', 'cmd', '/c', 'type', 'a.txt'], { cwd: `${wine.home}\\work` });
  expect(ended, ended.stderr).toMatchObject({ code: 0, stdout: expect.stringContaining('from Windows') });
});

it('the command of the platforms workflow runs on Windows', async () => {
  const [, run] = /^ +run='(.*)'$/m.exec(readFileSync(path.join(ROOT, '.ci/real-jobs'), 'utf8')) ?? [];
  writeTree(cwd, {
    'job.yaml': `version: 1\nname: command\nworkdir: false\nrun: ${run}\nshards: { count: 2 }\nconstraints: { os: [win32] }`,
  });
  const ended = await runCorpgrid(['submit', 'job.yaml', '--out', 'lines'], login(), cwd);
  expect(ended.code, ended.stderr).toBe(0);
  expect(readFileSync(path.join(cwd, 'lines/shard-000001'), 'utf8')).toBe('shard 1\r\n');
});

it('a `--pip` command runs on Windows, with its launchers, its compiled modules and its exit code', { timeout: LONG }, async () => {
  const launched = await onWindows(...PIP, '--', 'pygmentize', '-V');
  expect(launched, launched.stderr).toMatchObject({ code: 0, stdout: expect.stringContaining('Pygments version') });
  const code = 'import markupsafe._speedups, sqlite3, ssl, sys; print(sys.platform, "张"); sys.exit(3)';
  const failed = await onWindows(...PIP, '--', 'python3', '-c', code);
  expect(failed, failed.stderr).toMatchObject({ code: 1, stderr: expect.stringContaining('exit code 3') });
  expect(failed.stdout + failed.stderr).toContain('win32 张');
});

it('cancelling a job ends its processes on Windows', { timeout: LONG }, async () => {
  const code = 'import os, time; print("pid", os.getpid()); time.sleep(600)';
  const { id } = JSON.parse((await onWindows('--no-wait', '--json', ...PIP, '--', 'python', '-c', code)).stdout) as { id: string };
  // After a failure it would keep the only slot from the later tests.
  onTestFinished(async () => void (await grid.corpgrid('cancel', id)));
  await expect
    .poll(async () => (await grid.corpgrid('logs', id, '--stdout')).stdout, { timeout: 120_000, interval: 1_000 })
    .toContain('pid');
  // It prints UTF-16.
  const programs = async (): Promise<string> => (await wine.run(['tasklist'])).stdout.replaceAll('\0', '');
  expect(await programs()).toContain('python.exe');
  expect((await grid.corpgrid('cancel', id)).code).toBe(0);
  await expect.poll(programs, { timeout: 120_000 }).not.toContain('python.exe');
  expect((await grid.client.job(id)).state).toBe('cancelled');
});

it('a TypeScript function, an entity and a command of npm run on Windows, and survive a crashed worker', { timeout: LONG }, async () => {
  const command = await onWindows(...NPM, '--', 'semver', '--increment', 'minor', '1.2.3');
  expect(command, command.stderr).toMatchObject({ code: 0, stdout: '1.3.0\n' });

  const sdk = await connect({ url: grid.url, key: grid.adminKey });
  const workers = await sdk.workers({ module: 'newest.ts', cwd, environment, constraints: { os: 'windows' } });
  await expect(workers.run(null, { name: 'crash' })).rejects.toMatchObject({ code: 'WORKER_FAILED' });
  expect(await workers.run(['1.9.0', '1.10.0'])).toEqual(['win32', '1.10.0']);
  await workers.close();

  const deployed = await runCorpgrid(['deploy', 'counter.ts', '--name', 'counters', '--os', 'windows', ...NPM], login(), cwd);
  expect(deployed.code, deployed.stderr).toBe(0);
  const counters = sdk.deployments.get('counters');
  expect(await counters.call('counter', 'a', 'add', 2)).toEqual(['win32', 2]);
  await expect(counters.call('counter', 'a', 'crash', null, { timeoutMs: 300_000 })).rejects.toMatchObject({ code: 'ACTOR_CRASHED' });
  expect(await counters.call('counter', 'a', 'add', 3)).toEqual(['win32', 5]);
  await counters.delete();
});

it('a package without a form for Windows is named before anything runs', { timeout: LONG }, async () => {
  const { code, stdout, stderr } = await onWindows('--pip', 'uvloop', '--', 'python', '-c', 'print("ran")');
  expect([code, stdout]).toEqual([1, '']);
  expect(stderr).toMatch(/could not be built: .*uvloop.* Fix: win32-x64 needs a binary package/);
});

it('one Python map with NumPy and pandas runs on Linux and on Windows', { timeout: LONG }, async () => {
  const { output, ...counts } = await pytestInTest(['tests/slow/test_systems.py'], login(), 'windows');
  expect(counts, output).toEqual({ passed: 3, failed: 0, skipped: 0 });
});

it('the Python client on Windows gets the results of Linux and of Windows', { timeout: LONG }, async () => {
  // Its Python is a copy of the environment of the previous test, with the client installed.
  const [numpy = expect.unreachable()] = globSync(`${wine.pathOf(state())}/environments/*/trees/*/root/Lib/site-packages/numpy`);
  const python = `${wine.home}\\python`;
  cpSync(path.join(numpy, '../../..'), wine.pathOf(python), { recursive: true });
  const needed = globSync(`${path.join(pythonWith('dev'), '../../lib')}/python*/site-packages/{cloudpickle,packaging}{,-*}`);
  for (const folder of needed)
    cpSync(folder, path.join(wine.pathOf(python), 'Lib/site-packages', path.basename(folder)), { recursive: true });
  cpSync(path.join(PYTHON_CLIENT, 'src'), wine.pathOf(`${wine.home}\\client`), { recursive: true });
  wine.write(`${wine.home}\\client`, [['main.py', CLIENT]]);
  const env = { ...login(), WINEPATH: `${python}\\Library\\bin` };
  const ended = await wine.run([`${python}\\python.exe`, 'main.py'], { cwd: `${wine.home}\\client`, env });
  expect(ended, ended.stderr).toMatchObject({ code: 0, stdout: "win32 {'linux': 45, 'win32': 45}\r\n" });
});

it('`doctor --self-test` runs a Python worker, and notices that Wine confines and limits nothing', { timeout: LONG }, async () => {
  expect((await onWindows(...PIP, '--', 'python', '-V')).code).toBe(0);
  const { code, stdout, stderr } = await wine.corpgrid(grid, ['doctor', '--self-test', '--json']);
  expect(code, stdout + stderr).toBe(1);
  const { findings } = JSON.parse(stdout) as { findings: Finding[] };
  expect(Object.fromEntries(findings.map(({ check, state: verdict, detail }) => [check, `${verdict}: ${detail}`]))).toMatchObject({
    'WASM job': expect.stringMatching(/^ok/),
    command: expect.stringMatching(/^ok: ran in/),
    limits: expect.stringMatching(/^fail: a command exceeds its memory limit, exceeds its limit of processes/),
    'Python worker': 'fail: it changes its environment, reads the environments of other tenants',
  });
});
