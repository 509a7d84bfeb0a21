import { execFile } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { mirrorOfCondaForge, readCondaSources } from '#agent/builds/sources/conda-sources.ts';
import { builderMachine } from '#agent/builds/sources/settings.ts';
import { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import type { Grid } from '#tests/support/grid.ts';
import { createVenv } from '#tests/support/python-venv.ts';

import { PYTHON_CLIENT, pythonWith } from '../../scripts/python.ts';
import { type Benchmark, type BenchmarkOptions, type Findings, rounded } from '../benchmark.ts';
import { onNewGrid, stepSeconds, toolPath } from '../support/builder-grid.ts';
import { loginTo } from './contender.ts';

/** scikit-learn also loads pandas and pyarrow. */
const FULL = { first: ['sklearn.linear_model'], more: 'pandas' };
const QUICK = { first: ['numpy'], more: 'scipy.linalg' };

/** The README's example, which here also runs on battery power. */
const SQUARES = `import corpgrid
with corpgrid.Executor(power="any") as grid:
    assert list(grid.map(lambda x: x * x, range(5))) == [0, 1, 4, 9, 16]`;

async function secondsOf(program: string, args: readonly string[], env: Readonly<Record<string, string>>): Promise<number> {
  const started = performance.now();
  await promisify(execFile)(program, args, { cwd: import.meta.dirname, env: { ...process.env, ...env } });
  return (performance.now() - started) / 1000;
}

/**
 * uv installs and compiles the same packages with an empty cache. It omits installing Python, packing, storing and unpacking the
 * environment, and the program with its imports on both sides. Unlike the builder, it also compiles the packages' tests.
 */
async function uvSeconds(uv: string, grid: Grid, environment: string): Promise<number> {
  const { pip = [] } = EnvironmentLock.parse(await grid.client.get(`/api/environments/${environment}/lock`));
  const env = { UV_NATIVE_TLS: '1', UV_CACHE_DIR: path.join(grid.folder, 'uv'), VIRTUAL_ENV: path.join(grid.folder, 'venv') };
  const created = await secondsOf(uv, ['venv', '--python', pythonWith('dev'), env.VIRTUAL_ENV], env);
  return created + (await secondsOf(uv, ['pip', 'install', '--compile-bytecode', ...pip.map((line) => line.replace(/ .*/, ''))], env));
}

/**
 * In the baseline, micromamba solves and installs the same Python with an empty cache. It omits compiling the standard library, packing,
 * storing and unpacking the environment, and the program.
 */
async function measureExample(grid: Grid, micromamba: string): Promise<{ seconds: number; baseline: number }> {
  const venv = await createVenv(path.join(grid.folder, 'example'));
  await venv.install(PYTHON_CLIENT);
  const script = path.join(grid.folder, 'example', 'squares.py');
  await writeFile(script, SQUARES);
  const seconds = await secondsOf(venv.python, [script], { ...loginTo(grid), PYTHONPATH: '' });
  const { stdout: python } = await venv.run(['-c', 'import sys; print("python=%d.%d" % sys.version_info[:2], end="")']);
  const root = path.join(grid.folder, 'mamba');
  const channel = mirrorOfCondaForge(readCondaSources(builderMachine())) ?? 'conda-forge';
  const args = ['create', '--no-rc', '--yes', '--prefix', `${root}/env`, '--override-channels', '--channel', channel, python];
  const empty = { HOME: root, XDG_CACHE_HOME: root, MAMBA_ROOT_PREFIX: root, CONDA_PKGS_DIRS: `${root}/pkgs` };
  return { seconds, baseline: await secondsOf(micromamba, args, empty) };
}

async function run({ quick, note }: BenchmarkOptions): Promise<Findings> {
  const { first, more } = quick ? QUICK : FULL;
  const python = pythonWith('dev');
  const uv = toolPath('uv');
  const micromamba = toolPath('micromamba');
  note('the README’s example on a new grid');
  const example = await onNewGrid((grid) => measureExample(grid, micromamba));
  return onNewGrid(async (grid) => {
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
    const oneMore = await program(...first, more);
    const again = await program(...first);
    note('uv');
    const baseline = await uvSeconds(uv, grid, built.id);
    return {
      figures: {
        firstCallSeconds: rounded(firstCall),
        ...steps,
        outsideBuildSeconds: rounded(Object.values(steps).reduce((rest, seconds) => rest - seconds, firstCall)),
        oneMoreImportSeconds: rounded(oneMore),
        sameImportsSeconds: rounded(again),
        uvSeconds: rounded(baseline),
        exampleSeconds: rounded(example.seconds),
        pythonInstallSeconds: rounded(example.baseline),
        builds: (await grid.client.environments()).length,
      },
      ratios: {
        oneMoreImportToFirstCall: rounded(oneMore / firstCall),
        firstCallToUv: rounded(firstCall / baseline),
        exampleToPythonInstall: rounded(example.seconds / example.baseline),
      },
      targets: { firstCallToUv: { atMost: 2.5 }, exampleToPythonInstall: { atMost: 2 }, oneMoreImportToFirstCall: { atMost: 0.333 } },
      absent: {},
    };
  });
}

export const firstCall: Benchmark = {
  about: 'a Python program with one call on a new grid, and after one more import, against uv and micromamba; also a part of `functions`',
  run,
};
