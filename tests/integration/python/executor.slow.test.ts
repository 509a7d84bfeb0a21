import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { globSync, mkdirSync } from 'node:fs';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';

import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { pytestInTest } from '#tests/support/pytest-in-test.ts';
import { childrenOf, commandLineOf } from '#tests/support/process-list.ts';

import { PYTHON_CLIENT, pythonWith } from '../../../scripts/python.ts';

/** The Python executor on a grid whose only device is not trusted. The tests themselves are in sdk/python/tests/slow. */

let grid: Grid;
let agent: AgentProcess;

async function startAgent(): Promise<void> {
  agent = await grid.startAgent('desktop', { slots: 5 });
  await untilPresent(grid, [agent.device]);
}

beforeAll(async () => {
  grid = await startGrid();
  await startAgent();
  await grid.client.put(`/api/builders/${agent.device}`, {});
});
afterAll(() => grid.end());

const login = (): Record<string, string> => ({ CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey });

async function expectToPass(file: string, atLeast: number, env: Record<string, string> = {}): Promise<void> {
  const { output, passed, ...others } = await pytestInTest([`tests/slow/${file}`], { ...login(), ...env });
  expect(others, output).toEqual({ failed: 0, skipped: 0 });
  expect(passed).toBeGreaterThanOrEqual(atLeast);
}

it('the Python executor delivers results, errors and output, and unpickles nothing from an untrusted device', async () => {
  await expectToPass('test_executor.py', 17);
});

it('Python programs give the same output and files as with a local pool, or say why not', async () => {
  await expectToPass('test_comparison.py', 50);
}, 900_000);

it('guarded Python programs with common libraries give the result of a pool, also in a second run', async () => {
  await expectToPass('test_pools.py', 20);
}, 900_000);

it('generated Python programs keep their state as in a pool', async () => {
  await expectToPass('test_state.py', 3);
}, 900_000);

it('Python results stay on the grid for later calls, and a call that lacks memory runs again in a new process', async () => {
  await expectToPass('test_kept.py', 6);
}, 900_000);

it('the Python executor sends or names the files that a C library or a subprocess missed', async () => {
  await expectToPass('test_missed_files.py', 5);
}, 900_000);

it('the files of Python calls are regular and writable, and keep their times, at any count and size', async () => {
  await expectToPass('test_file_sizes.py', 9);
}, 900_000);

it('a second Python run reads only the changed part of its files', async () => {
  await expectToPass('test_second_run.py', 3);
}, 900_000);

it('a Python call can be retried, limited and stopped, and a detached map is collected in order by another process', async () => {
  await expectToPass('test_control.py', 8);
});

it('Python calls with durable=False share a lease, and give the same results, errors and output', async () => {
  await expectToPass('test_leased.py', 7);
});

it('the Python executor passes CPython’s tests of the Executor interface', async () => {
  const cwd = path.join(grid.folder, 'cpython');
  mkdirSync(cwd);
  execFileSync('sh', ['-c', 'apt-get download -qq libpython3.11-testsuite && dpkg -x ./*.deb .'], { cwd, stdio: 'pipe' });
  const [file = 'missing'] = globSync('usr/lib/*/test/test_concurrent_futures.py', { cwd });
  await expectToPass('test_cpython.py', 18, { CORPGRID_CPYTHON_TESTS: path.join(cwd, file) });
});

it('scikit-learn, Dask and a notebook compute with the Python executor', async () => {
  await expectToPass('test_libraries.py', 6);
});

it('every estimator of scikit-learn with n_jobs gives its local result', async () => {
  await expectToPass('test_estimators.py', 50);
}, 900_000);

it('Dask’s own tests of bags, shuffles and merges pass on the grid', async () => {
  await expectToPass('test_dask_suite.py', 3);
}, 1_800_000);

/** The Python processes below this one, without the sandboxes that have the same words in their command lines. */
function workersBelow(parent: number): number[] {
  return childrenOf(parent).flatMap((child) =>
    /^\S*python\S* -m corpgrid\._worker/.test(commandLineOf(child)) ? [child] : workersBelow(child),
  );
}

it.for(['durable', 'leased'])(
  'a %s Python map loses no result and delivers none twice when workers, the agent and the coordinator are killed',
  async (mode) => {
    const env = { ...process.env, ...login(), PYTHONPATH: path.join(PYTHON_CLIENT, 'src') };
    const client = spawn(pythonWith('dev'), ['tests/slow/map_through_faults.py', mode], { cwd: PYTHON_CLIENT, env });
    onTestFinished(() => void client.kill('SIGKILL'));
    const [errors, exited] = [text(client.stderr), once(client, 'exit')];
    const lines = createInterface(client.stdout)[Symbol.asyncIterator]();
    const nextLine = async (): Promise<string> => (await lines.next()).value ?? errors;

    async function during(fault: () => Promise<void> | void): Promise<void> {
      client.stdin.write('\n');
      expect(await nextLine()).toBe('running');
      await fault();
      expect(await nextLine()).toBe('{1}');
    }

    await during(() => {
      const workers = workersBelow(agent.pid);
      expect(workers).not.toEqual([]);
      for (const worker of workers) process.kill(worker, 'SIGKILL');
    });
    await during(() => agent.kill().then(startAgent));
    await during(() => grid.coordinator.kill().then(() => grid.restartCoordinator()));
    client.stdin.end();
    expect(await exited).toEqual([0, null]);
  },
);
