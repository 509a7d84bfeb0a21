import { execFile } from 'node:child_process';
import { cpSync, globSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { installedTool } from '#tests/support/builds/build-grid.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { Wine } from '#tests/support/platforms/wine.ts';

import { PYTHON_CLIENT } from '../../../scripts/python.ts';

/** The Python client in conda-forge's Python for Windows under Wine, with a Linux agent. */

const LONG = 900_000;
const PREFIX = 'C:\\python';
const PROGRAM = `import pathlib, sys
import corpgrid

def write(names):
    for name in names:
        pathlib.Path("out").mkdir(exist_ok=True)
        pathlib.Path("out", name).write_text(name)
    print("Zoë")
    return sys.platform

with corpgrid.Executor(outputs=["out\\\\*"]) as executor:
    print(sys.platform, executor.submit(write, ["A.log"]).result())
    print(*(executor.submit(write, [name]).exception().code for name in ("run-12:30.log", "aux.log", "a.log")))
`;

let grid: Grid;
let wine: Wine;

beforeAll(async () => {
  installedTool('uv');
  [grid, wine] = [await startGrid(), new Wine()];
  const prefix = wine.pathOf(PREFIX);
  const options = ['--yes', '--quiet', '--prefix', prefix, '--platform', 'win-64', '--override-channels', '--channel', 'conda-forge'];
  const micromamba = path.join(installedTool('micromamba'), 'bin', 'micromamba');
  await promisify(execFile)(micromamba, ['create', ...options, '--no-pyc', 'python=3.14', 'cloudpickle', 'packaging']);
  // Packages for all platforms are laid out for the system on which micromamba runs.
  const packages = path.join(prefix, 'Lib', 'site-packages');
  for (const folder of globSync('lib/python*/site-packages', { cwd: prefix }))
    cpSync(path.join(prefix, folder), packages, { recursive: true });
  cpSync(path.join(PYTHON_CLIENT, 'src', 'corpgrid'), path.join(packages, 'corpgrid'), { recursive: true });
  await grid.client.put(`/api/builders/${(await grid.startAgent('linux')).device}`, {});
}, LONG);

afterAll(async () => {
  wine.end();
  await grid.end();
});

it('a Python program on Windows gets its results, and errors for outputs whose names Windows cannot store', { timeout: LONG }, async () => {
  const cwd = `${wine.home}\\project`;
  wine.write(cwd, [['main.py', PROGRAM]]);
  const env = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, WINEPATH: `${PREFIX}\\Library\\bin`, PYTHONIOENCODING: 'utf-8' };
  const ended = await wine.run([`${PREFIX}\\python.exe`, 'main.py'], { cwd, env });
  expect(ended, ended.stderr).toMatchObject({ code: 0, stdout: expect.stringMatching(/Zoë[^]*win32 linux\s+(OUTPUT_REFUSED\s+){3}/) });
  expect(readFileSync(wine.pathOf(`${cwd}\\out\\A.log`), 'utf8')).toBe('A.log');
});
