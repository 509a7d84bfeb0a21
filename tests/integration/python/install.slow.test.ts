import { execFileSync } from 'node:child_process';
import { cpSync, globSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { version } from '#runtime/programs/locations.js';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { createVenv, type Venv } from '#tests/support/python-venv.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { PYTHON_CLIENT } from '../../../scripts/python.ts';

/** The ways of docs/programs/python.md to install the Python client into a clean virtual environment. They need PyPI. */

const WHEEL = `corpgrid-${version()}-py3-none-any.whl`;
const PROGRAM = `
import importlib.metadata, json, sys
from corpgrid._connection import Connection
from corpgrid._environment import make_plan
files = sorted(str(file) for file in importlib.metadata.files("corpgrid") if file.suffix in (".py", ".typed"))
plan = make_plan([], [])
print(json.dumps({"role": Connection().request("GET", "/api/whoami")["role"], "files": files, "named": list(plan.request), "problems": plan.problems}))`;

let grid: Grid;
beforeAll(async () => void (grid = await startGrid()));
afterAll(() => grid.end());

async function expectToWork(venv: Venv, { url, adminKey, pin = '' } = grid): Promise<void> {
  const { stdout } = await venv.run(['-c', PROGRAM], { CORPGRID_URL: url, CORPGRID_KEY: adminKey, CORPGRID_PIN: pin });
  const files = globSync('**/*.{py,typed}', { cwd: path.join(PYTHON_CLIENT, 'src') }).sort();
  expect(JSON.parse(stdout)).toEqual({ role: 'admin', files, named: ['conda'], problems: {} });
}

describe('the Python client installs', () => {
  it('from a wheel that pip builds', async () => {
    const folder = await temporaryFolder('python');
    const venv = await createVenv(folder);
    await venv.run(['-m', 'pip', 'wheel', '--quiet', '--no-deps', PYTHON_CLIENT]);
    await venv.install(WHEEL);
    await expectToWork(venv);
  });

  it('from a git URL', async () => {
    const folder = await temporaryFolder('python');
    // The working tree, so that the test covers changes that are not committed yet.
    cpSync(PYTHON_CLIENT, path.join(folder, 'clone/sdk/python'), {
      recursive: true,
      filter: (file) => !/^\.|^__pycache__$/.test(path.basename(file)),
    });
    const commit = 'git init -q && git add -A && git -c user.name=test -c user.email=test@example.com commit -qm source';
    execFileSync('sh', ['-c', commit], { cwd: path.join(folder, 'clone') });
    const venv = await createVenv(folder);
    await venv.install(`git+file://${folder}/clone#subdirectory=sdk/python`);
    await expectToWork(venv);
  });

  it('from the address of an earlier release', async () => {
    const venv = await createVenv(await temporaryFolder('python'));
    await venv.install(`${grid.url}/python/corpgrid-0.1.0-py3-none-any.whl`);
    await expectToWork(venv);
  });

  it('from the coordinator, which names its wheel to a client that asks for another', async () => {
    const venv = await createVenv(await temporaryFolder('python'));
    await venv.install(`${grid.url}/python/${WHEEL}`);
    await expectToWork(venv);
    const other = await fetch(`${grid.url}/python/corpgrid-0.0.1-py3-none-any.whl`);
    expect([other.status, await other.text()]).toEqual([404, expect.stringContaining(`/python/${WHEEL}`)]);
  });

  it('from a coordinator with --tls auto, by its pin', async () => {
    const secure = await startGrid({ more: ['--tls', 'auto'] });
    onTestFinished(() => secure.end());
    const cwd = await temporaryFolder('python');
    execFileSync('curl', ['-fsO', '--insecure', '--pinnedpubkey', secure.pin ?? '', `${secure.url}/python/${WHEEL}`], { cwd });
    const venv = await createVenv(cwd);
    await venv.install(`./${WHEEL}`);
    await expectToWork(venv, secure);
  });
});
