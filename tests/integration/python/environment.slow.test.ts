import { execFileSync } from 'node:child_process';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { createVenv, type Venv } from '#tests/support/python-venv.ts';

import { PYTHON_CLIENT } from '../../../scripts/python.ts';

/** Workers get a virtual environment with packages from PyPI, a folder, an editable folder and git, and a conflict of versions. */

const project = (name: string, more = ''): string =>
  `[build-system]\nrequires = ["setuptools"]\nbuild-backend = "setuptools.build_meta"\n[project]\nname = "${name}"\nversion = "7"\n${more}`;

const FILES = {
  // A fork of a dependency of cffi, which is built by its name.
  'sources/fork/pyproject.toml': project('pycparser'),
  'sources/fork/pycparser.py': 'WHO = "fork"',
  'sources/lab/pyproject.toml': project('corpgrid-test-lab', 'dependencies = ["markupsafe"]'),
  'sources/lab/src/lab/__init__.py': 'WHO = "editable"',
  'sources/git/pyproject.toml': project('corpgrid-test-git'),
  'sources/git/from_git.py': 'WHO = "git"',
  'sources/native/pyproject.toml': project('corpgrid-test-native'),
  'sources/native/setup.py': 'from setuptools import *\nsetup(ext_modules=[Extension("native", ["native.c"])])',
  'sources/native/native.c': 'int unused;',
  'model.py': 'import numpy\ndef mean(values): return float(numpy.mean(values))',
  'data.csv': 'a,b',
  '.env': 'PASSWORD=1',
  'main.py': `
import json, corpgrid, model
def look():
    import importlib.metadata, os, sys, _cffi_backend, from_git, lab, markupsafe, pycparser, six
    versions = [importlib.metadata.version(name) for name in ("numpy", "nptyping", "markupsafe", "six", "corpgrid-test-lab")]
    return [list(sys.version_info[:2]), versions, [pycparser.WHO, lab.WHO, from_git.WHO], model.mean([1, 2])]
with corpgrid.Executor() as grid:
    files = grid.submit(lambda: sorted(name for name in __import__("os").listdir() if name != "__pycache__")).result()
    missing = str(grid.submit(__import__, "native").exception())
    print(json.dumps({"here": look(), "there": grid.submit(look).result(), "files": files, "missing": missing}))`,
  // No string of this program names the package ujson.
  'hidden.py': `
import multiprocessing, corpgrid
name = "nosju"[::-1]
def optional():
    try:
        return __import__(name).dumps([1])
    except Exception:
        return "absent"
def in_child():
    with multiprocessing.get_context("fork").Pool(1, __import__, (name,)) as pool:
        return pool.apply(int)
for call, options in (optional, {}), (in_child, {"durable": False}), (int, {"initializer": __import__, "initargs": (name,)}):
    with corpgrid.Executor(**options) as grid:
        print(grid.submit(call).result())`,
  '../library/optional.py': 'import importlib.util\nFAST = bool(importlib.util.find_spec("native"))\ndef speed(): return FAST',
  '../library/tables/__init__.py': 'import os\ndef count(): return len([n for n in os.listdir(__path__[0]) if n.endswith(".bin")])',
  '../library/tables/large.bin': '0'.repeat(2 ** 25 + 1),
  '../library/optional_call.py': 'def guarded():\n  try: import native\n  except ImportError: return "fallback"',
  'fallback.py': `
import multiprocessing, subprocess, sys, corpgrid
sys.path.append("../library")
import optional, optional_call, tables
def in_child():
    with multiprocessing.get_context("fork").Pool(1) as pool:
        return pool.apply(optional_call.guarded)
def started():
    return subprocess.call([sys.executable, "-c", "try: import native\\nexcept ImportError: pass"])
def failing():
    return optional_call.guarded() + 1
for call in optional_call.guarded, in_child, started, failing, tables.count, optional.speed:
    with corpgrid.Executor(1) as grid:
        print(type(grid.submit(call).exception()).__name__, grid.submit(int).exception() is None)`,
  'more.py': `
import corpgrid
with corpgrid.Executor(pip=["six==1.17.0", "cffi"]) as grid:
    print(grid.submit(lambda: __import__("six").__version__).result())`,
};

let grid: Grid;
let venv: Venv;
const run = (script: string) => venv.run([script], { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey });
const locks = async (): Promise<string[]> =>
  Promise.all(
    (await grid.client.environments()).map(async ({ id }) => JSON.stringify(await grid.client.get(`/api/environments/${id}/lock`))),
  );

beforeAll(async () => {
  grid = await startGrid();
  const { device } = await grid.startAgent('desktop', { dedicated: true });
  await grid.client.put(`/api/builders/${device}`, {});
  const folder = path.join(grid.folder, 'project');
  writeTree(folder, FILES);
  const commit = 'git init -q && git add -A && git -c user.name=test -c user.email=test@example.com commit -qm source';
  execFileSync('sh', ['-c', commit], { cwd: path.join(folder, 'sources/git') });
  venv = await createVenv(folder);
  const sources = [PYTHON_CLIENT, './sources/fork', './sources/native', '-e', './sources/lab', `git+file://${folder}/sources/git`];
  await venv.install('--no-compile', 'numpy==2.5.2', 'cffi', 'ujson', 'six==1.16.0', ...sources);
  // This version asks for a NumPy below 2.
  await venv.install('--no-deps', '--only-binary', ':all:', 'nptyping==2.5.0');
});
afterAll(() => grid.end());

it('workers get the client’s packages and modules, and no private name is looked up', async () => {
  const { stdout, stderr } = await run('main.py');
  const { here, there, files, missing } = JSON.parse(stdout) as Record<string, unknown>;
  expect(there).toEqual(here);
  expect(here).toMatchObject({ 2: ['fork', 'editable', 'git'], 3: 1.5 });
  expect(files).toEqual(['.env', '.venv', 'data.csv', 'fallback.py', 'hidden.py', 'main.py', 'model.py', 'more.py', 'sources']);
  expect(stderr).not.toMatch(/warning/i);
  expect(missing).toContain('corpgrid-test-native was not sent to the workers: it has compiled code, and it is installed from a folder');
  expect(await locks()).toEqual([expect.stringContaining('numpy==2.5.2')]);
  expect((await locks()).join()).not.toMatch(/pycparser|corpgrid/);
});

it('a package that the program does not import is left out of the build, until a call needs it', async () => {
  expect((await locks()).join()).not.toContain('ujson');
  const { stdout, stderr } = await run('hidden.py');
  expect(stdout).toBe('[1]\n0\n0\n');
  expect(stderr).toContain('a call needs a package that the program had not imported');
});

it('a call raises if it goes on without a private package, or without the data of a package', async () => {
  const { stdout } = await run('fallback.py');
  expect(stdout.trim().split('\n')).toEqual(Array(6).fill('NotReproducibleError True'));
});

it('`pip` replaces the version of an installed package', async () => {
  expect((await run('more.py')).stdout).toBe('1.17.0\n');
  expect((await locks()).join()).not.toMatch(/pycparser|corpgrid/);
});
