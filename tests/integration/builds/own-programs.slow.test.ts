import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { type TreeFiles, writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

/** `corpgrid run` with the user's installation folders and active environments, from a shell. */

let grid: Grid;
let device: string;
beforeAll(async () => {
  grid = await startGrid();
  ({ device } = await grid.startAgent('desk'));
  await untilPresent(grid, [device]);
});
afterAll(() => grid.end());

/** Runs the script in ~/project of a new home folder with these files, and rejects if one of its commands fails. */
function inHome(files: TreeFiles, script: string, parent = '/tmp'): Promise<{ stdout: string; stderr: string }> {
  const HOME = mkdtempSync(path.join(parent, 'corpgrid-home-'));
  onTestFinished(() => rmSync(HOME, { recursive: true }));
  writeTree(HOME, { project: null, ...files });
  const env = { ...process.env, HOME, PATH: `${ROOT}/bin:${process.env['PATH']}`, CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  return promisify(execFile)('bash', ['-ec', `exec </dev/null; ${script}`], { cwd: path.join(HOME, 'project'), env });
}

describe('--bring', () => {
  const SOURCES = {
    'libs/answer.c': 'int answer(void) { return 42; }',
    'main.c': '#include <stdio.h>\nint answer(void); int main(void) { printf("%d\\n", answer()); }',
  };
  const COMPILE = 'gcc -shared -fPIC -o ~/libs/libanswer.so ~/libs/answer.c; gcc ~/main.c -L ~/libs -lanswer -Wl,-rpath,$HOME/libs -o';

  it('sends a lone program from /tmp with the library of its run path, once, and also runs it locally', async () => {
    const run = 'corpgrid run --bring ./solver';
    const { stdout, stderr } = await inHome(
      SOURCES,
      `${COMPILE} solver; ${run} -- ./solver; ${run} -- sh -c "$PWD/solver; true"; ${run} --local -- solver`,
    );
    expect(stdout).toBe('42\n42\n42\n');
    expect(stderr).toMatch(/^brought .*solver without its folder.*already on the grid$/m);
  });

  it('sends the system’s Python with its library and the time zones from a machine without dpkg, and warns', async () => {
    const files = { 'project/zone.py': 'import json, time\nprint(json.dumps(time.timezone))' };
    const run = 'corpgrid run --bring /usr/bin/python3 --env TZ=Asia/Tokyo -- /usr/bin/python3 zone.py';
    const { stdout, stderr } = await inHome(files, `bwrap --dev-bind / / --tmpfs /var/lib/dpkg ${run}`);
    expect(stdout).toBe('-32400\n');
    expect(stderr).toContain('warning: this machine has no dpkg database');
  });

  it('keeps the paths of an installation, and the variable that names it, for a job file', async () => {
    const files = {
      ...SOURCES,
      'opt/solver/bin/solve': '#!/bin/sh\n"$SOLVER_HOME/core"; cat "$SOLVER_HOME/unit"; ls -A "$SOLVER_HOME/../.."',
      'opt/solver/unit': 'metres\n',
      'project/job.yaml': 'version: 1\nname: solve\nrun: [solve]\nenvironment: { bring: ~/opt/solver }',
    };
    const script = `${COMPILE} ~/opt/solver/core; SOLVER_HOME=~/opt/solver corpgrid submit job.yaml >&2; corpgrid logs solve --stdout`;
    expect((await inHome(files, script, '/var/tmp')).stdout).toMatch(/42\n.*metres\n.*libs\n.*opt\n$/);
  });
});

describe('an active environment', () => {
  const ACTIVATE = 'python3 -m venv ~/venv; . ~/venv/bin/activate; site=$(echo ~/venv/lib/*/site-packages); echo RATE = 19 >$site/rates.py';
  const TAX = { 'project/tax.py': 'try:\n from rates import RATE\nexcept ImportError:\n RATE = 0\nprint(100 + RATE)' };

  it('is sent as files if nothing can build it', async () => {
    const runs = ['', '--no-environment', '--bring python3'].map((option) => `corpgrid run ${option} -- python3 tax.py`);
    const { stdout, stderr } = await inHome(TAX, [ACTIVATE, ...runs].join('; '));
    expect(stdout).toBe('119\n100\n119\n');
    expect(stderr).not.toContain('warning:');
  });

  describe('with a builder', { timeout: 900_000 }, () => {
    beforeAll(() => grid.client.put(`/api/builders/${device}`, {}));

    it('gives python, pytest and a script its packages, loose modules and editable project', async () => {
      const files = {
        'project/pyproject.toml': '[project]\nname = "corpgrid-test-lab"\nversion = "1"',
        'project/src/lab/__init__.py': 'import markupsafe, rates\nFACTS = f"{markupsafe.__version__} {rates.RATE}"',
        'project/test_lab.py': 'import lab\ndef test_facts(): assert lab.FACTS == "2.1.5 19"',
        'project/show': '#!/usr/bin/env python\nimport lab\nprint(lab.FACTS)',
      };
      const runs = ['python show', './show', 'pytest -q'].map((command) => `corpgrid run -- ${command}`);
      const { stdout, stderr } = await inHome(files, [ACTIVATE, 'pip -q install markupsafe==2.1.5 pytest -e .', ...runs].join('; '));
      expect(stdout).toMatch(/^2.1.5 19\n2.1.5 19\n.*1 passed/s);
      expect(stderr).not.toContain('warning:');
    });

    it('has a package as it was edited, and none of those in the home folder', async () => {
      const setUp = [
        'pip -q install markupsafe==2.1.5; echo PATCH = 5 >> $site/markupsafe/__init__.py',
        'own=$(python -m site --user-site || true); mkdir -p $own; touch $own/mine.py',
        `corpgrid run -- python -c 'import importlib.util, markupsafe; print(markupsafe.PATCH, importlib.util.find_spec("mine"))'`,
      ];
      const { stdout, stderr } = await inHome(TAX, [ACTIVATE, ...setUp].join('; '), '/var/tmp');
      expect(stdout, stderr).toBe('5 None\n');
    });

    it('keeps the path of an editable project outside the folder, and withholds its secrets', async () => {
      const files = {
        'lab/pyproject.toml': '[project]\nname = "corpgrid-test-lab"\nversion = "1"',
        'lab/src/lab/__init__.py': 'import pathlib\nRATE = (pathlib.Path(__file__).parents[2] / "rate").exists()',
        'lab/src/lab/local.py': `TOKEN = "ghp_${'aB3'.repeat(12)}"`,
        'lab/rate': '',
      };
      const run = (code: string, flags = '') => `corpgrid run ${flags} -- python -c '${code}' || echo failed`;
      const runs = [run('import lab; print(lab.RATE)'), run('import lab.local'), run('import lab.local', '--clean')];
      const { stdout, stderr } = await inHome(files, [ACTIVATE, 'pip -q install -e ~/lab', ...runs].join('; '), '/var/tmp');
      expect(stdout, stderr).toBe('True\nfailed\nfailed\n');
      expect(stderr).toMatch(/local.py, which was withheld because it looks secret.*lab.local was not sent: it looks secret/s);
    });

    it('finds only the named packages of a flat editable project, also with --cache', async () => {
      const files = {
        'lab/pyproject.toml':
          '[project]\nname = "corpgrid-test-lab"\nversion = "1"\n[tool.setuptools]\npackages = ["lab"]\npackage-dir = {lab = "code"}',
        'lab/code/__init__.py': 'RATE = 5',
        'lab/other.py': '',
        'project/a.py': 'import importlib.util, lab\nprint(lab.RATE, importlib.util.find_spec("other"))',
      };
      const runs = ['corpgrid run --cache -- python a.py', 'mkdir ~/lab/nb; cp a.py ~/lab/nb; cd ~/lab; corpgrid run -- python nb/a.py'];
      const { stdout, stderr } = await inHome(files, [ACTIVATE, 'pip -q install -e ~/lab', ...runs].join('; '), '/var/tmp');
      expect(stdout, stderr).toBe('5 None\n5 None\n');
    });

    it('has the variables that lead into it, and the user’s own files there', async () => {
      const setUp =
        'mkdir -p ~/venv/share/db; echo 7 > ~/venv/share/db/n; export DB=~/venv/share/db WORKER=~/venv/bin/python MODULE=$site/rates.py';
      const runs = [
        'python -V >&2; $WORKER tax.py',
        'python -V >&2; cat $DB/n || echo none',
        'python -V >&2; cat $MODULE || echo none',
      ].map((each) => `corpgrid run -- sh -c '${each}'`);
      const { stdout, stderr } = await inHome(TAX, [ACTIVATE, setUp, ...runs].join('; '), '/var/tmp');
      expect(stdout, stderr).toBe('119\n7\nRATE = 19\n');
    });

    it('adds nothing to the project, also after a repair', async () => {
      const files = {
        n: '7',
        'project/list.py':
          'import os, rates, sys\nprint(rates.RATE, os.path.exists(rates.__spec__.cached), os.listdir(), *[open(n).read() for n in sys.argv[1:]])',
      };
      const runs = ['python list.py', 'python list.py ../n'].map((command) => `corpgrid run --apply -- ${command}`);
      const { stdout, stderr } = await inHome(files, ['umask 077; unset PYTHONDONTWRITEBYTECODE', ACTIVATE, ...runs].join('; '));
      expect(stdout).toBe("19 True ['list.py']\n19 True ['list.py'] 7\n");
      expect(stderr).not.toMatch(/warning:|deleted/);
    });

    it('keeps its packages if a script replaces PYTHONPATH or activates it, and gives them to no other Python', async () => {
      const files = { ...TAX, 'project/again.sh': 'set -e; . ~/venv/bin/activate; python tax.py' };
      const script = 'python tax.py; PYTHONPATH=src python tax.py; python -I tax.py; /usr/bin/python3 tax.py; test -n "$VIRTUAL_ENV"';
      const { stdout, stderr } = await inHome(files, `${ACTIVATE}; corpgrid run -- sh -c '${script}'; corpgrid run -- sh again.sh`);
      expect(stdout, stderr).toBe('119\n119\n119\n100\n119\n');
    });

    it('builds a conda environment without Python, and fails if the build does', async () => {
      const script = `micromamba create -qy -p ~/tools -c conda-forge sed >&2; export CONDA_PREFIX=~/tools PATH=~/tools/bin:$PATH
        corpgrid run -- sed -n 's,.* /corpgrid/env/bin/sed$,built,p;T;q' /proc/self/maps
        sed -i 's/"version": "[^"]*"/"version": "0.0.1"/' ~/tools/conda-meta/sed-*.json
        corpgrid run -- sed -n 's,.* /usr/bin/sed$,machine,p;T;q' /proc/self/maps || echo failed`;
      const { stdout, stderr } = await inHome({}, script);
      expect(stdout).toBe('built\nfailed\n');
      expect(stderr).toMatch(/the shards cannot have the active conda environment .*could not be built/);
    });
  });
});
