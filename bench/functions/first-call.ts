import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';

import { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import { installProgram } from '#runtime/programs/programs.js';
import { readLogs } from '#sdk/client/read-logs.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

import { pythonWith } from '../../scripts/python.ts';
import { type Benchmark, type BenchmarkOptions, type Findings, rounded } from '../benchmark.ts';
import { CORES, loginTo } from './contender.ts';

/**
 * scikit-learn loads pandas and pyarrow, and the rest of the `dev` installation fits the room for spare packages. So `FULL` builds nearly all
 * of it, and only `QUICK` lacks the package of its further import.
 */
const FULL = { first: ['sklearn.linear_model'], more: 'pandas' };
const QUICK = { first: ['numpy'], more: 'scipy.linalg' };

async function secondsOf(program: string, args: readonly string[], env: Readonly<Record<string, string>>): Promise<number> {
  const started = performance.now();
  await promisify(execFile)(program, args, { cwd: import.meta.dirname, env: { ...process.env, ...env } });
  return (performance.now() - started) / 1000;
}

/** uv installs the locked packages without its cache, as the builder does. It neither fetches a Python nor compiles bytecode. */
async function uvSeconds(uv: string, grid: Grid, environment: string): Promise<number> {
  const { pip = [] } = EnvironmentLock.parse(await grid.client.get(`/api/environments/${environment}/lock`));
  const env = { UV_NATIVE_TLS: '1', UV_NO_CACHE: '1', VIRTUAL_ENV: path.join(grid.folder, 'venv') };
  const created = await secondsOf(uv, ['venv', '--python', pythonWith('dev'), env.VIRTUAL_ENV], env);
  return created + (await secondsOf(uv, ['pip', 'install', ...pip.map((line) => line.replace(/ .*/, ''))], env));
}

/** The times that the builder has logged, as in `solveSeconds`. */
async function stepSeconds(grid: Grid, build: string): Promise<Record<string, number>> {
  let log = '';
  await readLogs(grid.client, build, { stream: 'stderr' }, ({ base64 }) => void (log += Buffer.from(base64, 'base64').toString()));
  const line = /^corpgrid: build steps: .*/m.exec(log)?.[0];
  if (line === undefined) throw new Error(`the log of the build has no times:\n${log}`);
  return Object.fromEntries(Array.from(line.matchAll(/(\w+) ([\d.]+) s/g), ([, step, seconds]) => [`${step}Seconds`, Number(seconds)]));
}

async function run({ quick, note }: BenchmarkOptions): Promise<Findings> {
  const { first, more } = quick ? QUICK : FULL;
  const [python, uv] = [pythonWith('dev'), installProgram('uv')];
  if (uv === undefined) throw new Error('uv could not be installed');
  const grid = await startGrid();
  try {
    const { device } = await grid.startAgent('machine-0', { slots: CORES, dedicated: true });
    await grid.client.put(`/api/builders/${device}`, {});
    const env = { ...loginTo(grid), PYTHONDONTWRITEBYTECODE: '', PYTHONPYCACHEPREFIX: path.join(grid.folder, 'bytecode') };
    // An installation that has been used has bytecode. Without it, the client's own imports take seconds.
    await secondsOf(python, ['-c', `import corpgrid, ${[...first, more].join(', ')}`], env);
    const program = (...modules: string[]) => secondsOf(python, ['first_call.py', ...modules], env);
    note('the first call on a new grid');
    const firstCall = await program(...first);
    const [built] = await grid.client.environments();
    if (built === undefined) throw new Error('the grid has built no environment');
    const steps = await stepSeconds(grid, built.build);
    note('one more import');
    const [oneMore, again] = [await program(...first, more), await program(...first)];
    note('uv');
    const baseline = await uvSeconds(path.join(uv, 'bin', 'uv'), grid, built.id);
    return {
      figures: {
        firstCallSeconds: rounded(firstCall),
        ...steps,
        outsideBuildSeconds: rounded(Object.values(steps).reduce((rest, seconds) => rest - seconds, firstCall)),
        oneMoreImportSeconds: rounded(oneMore),
        sameImportsSeconds: rounded(again),
        uvSeconds: rounded(baseline),
        builds: (await grid.client.environments()).length,
      },
      ratios: { oneMoreImportToFirstCall: rounded(oneMore / firstCall), firstCallToUv: rounded(firstCall / baseline) },
      targets: { firstCallSeconds: { atMost: 30 }, oneMoreImportToFirstCall: { atMost: 0.333 } },
      absent: {},
    };
  } finally {
    await grid.end();
  }
}

export const firstCall: Benchmark = {
  about: 'a Python program with one call on a new grid, and after one more import, against uv; also a part of `functions`',
  run,
};
