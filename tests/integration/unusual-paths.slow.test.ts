import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { capturedHome } from '#tests/support/captured-home.ts';
import type { TreeFiles } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

/** Inputs at paths that a shard does not share with its user. */

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await untilPresent(grid, [(await grid.startAgent('desk', { slots: 2 })).device]);
});
afterAll(() => grid.end());

describe.for(['/var/opt', '/usr/local/share'])('the user’s own files in %s', (folder) => {
  /** Only the client has these files. */
  async function run(command: string, files: TreeFiles) {
    const own = { 'own/sales/a.csv': '1\n', 'own/sales/b.csv': '2\n', 'own/lib/fast.py': 'K = 4', 'own/rate.conf': '5\n' };
    const links = { 'project/data': `-> ${folder}/sales`, 'project/rate.conf': `-> ${folder}/rate.conf` };
    const { shell } = await capturedHome({ ...own, ...links, ...files, 'run.sh': `mount --bind ~/own ${folder}; ${command}` }, grid);
    return shell(`${process.getuid?.() === 0 ? 'unshare -m' : 'unshare -cm --keep-caps'} sh -e ~/run.sh`);
  }

  it.for([
    ['', 'cat data/*.csv 2> /dev/null | wc -l', '2\n'],
    ['', 'cat rate.conf 2> /dev/null || echo default', '5\n'],
    ["--each 'data/*.csv'", 'echo $(cat $CORPGRID_FILE) of $(cat data/*.csv | wc -l)', '1 of 2\n2 of 2\n'],
  ])('are not absent behind a link: %s %s', async ([flags, script = '', stdout]) => {
    const ran = await run(`corpgrid run ${flags} -- sh go.sh`, { 'project/go.sh': script });
    expect(ran, ran.stderr).toMatchObject({ code: 0, stdout, warnings: [] });
  });

  it('are not absent from a search path', async () => {
    const files = { 'project/a.py': 'try: from fast import K\nexcept ImportError: K = 0\nprint(K)' };
    const ran = await run(`PYTHONPATH=${folder}/lib corpgrid run -- /usr/bin/python3 a.py`, files);
    expect(ran, ran.stderr).toMatchObject({ code: 0, stdout: '4\n', warnings: [] });
  });

  it.for([
    ['import json; print(1)', 0],
    ['import importlib.util as u; print(u.find_spec("fast"))', 1],
  ] as const)('fail a job that cannot be repaired only if it imports them: %s', async ([script, code]) => {
    const ran = await run(`PYTHONPATH=${folder}/lib corpgrid run --no-workdir -- /usr/bin/python3 -c '${script}'`, {});
    expect(ran, ran.stderr).toMatchObject({ code, warnings: [] });
  });

  it('cause no repair if the command does not use them', async () => {
    const variables = `CLASSPATH=${folder}/lib CUDA_PATH=${folder}/sales LD_LIBRARY_PATH=${folder}/sales`;
    const ran = await run(`${variables} corpgrid run -- echo 1`, {});
    expect(ran, ran.stderr).toMatchObject({ code: 0, stdout: '1\n', trials: 0 });
  });
});

describe('a name that is not UTF-8', () => {
  it.for(['', 'd'])('fails a shard that lists its folder, and the advice works; ignored: "%s"', async (ignored) => {
    const files = { 'project/d/a.txt': '1\n', 'project/go.sh': 'cat d/*.txt | wc -l', 'project/.gitignore': ignored };
    const { shell } = await capturedHome(files, grid);
    const ran = await shell(String.raw`git init -q; echo 3 > $'d/caf\xe9.txt'; corpgrid run -- sh go.sh`);
    expect(ran, ran.stderr).toMatchObject({ code: 1, miss: expect.stringMatching(/not UTF-8.*Rename it.*--exclude 'd\/caf\*.txt'$/) });
    const fixed = await shell("corpgrid run --exclude 'd/caf*.txt' -- sh go.sh");
    expect(fixed, fixed.stderr).toMatchObject({ code: 0, stdout: '1\n' });
  });

  it('does not fail a Python program that only imports from its folder', async () => {
    const { shell } = await capturedHome({ 'project/a.py': 'import b', 'project/b.py': 'print(1)' }, grid);
    const ran = await shell(String.raw`mkdir $'caf\xe9'; corpgrid run -- /usr/bin/python3 a.py`);
    expect(ran, ran.stderr).toMatchObject({ code: 0, stdout: '1\n', trials: 0 });
  });
});

describe('a withheld variable', () => {
  const WITH_KEY = 'export API_KEY=made-up-4711';
  const PYTHON = 'import os\nprint(os.environ.get("API_KEY"))';

  it.for([
    ['a large template', `(yes 'Set API_KEY first.' | head -5; seq 2000000; echo 'key: $API_KEY') > a.tmpl`, 'cksum a.tmpl'],
    ['a zip file', '/usr/bin/python3 -m zipapp src -c -p /usr/bin/python3 -o a.pyz', './a.pyz'],
    ['a jar', String.raw`printf '\xca\xfe\xba\xbe\1\0\7API_KEY\1' > A.class; /usr/bin/python3 -m zipfile -c a.jar A.class`, 'cksum a.jar'],
  ])('fails the run if only %s names it', async ([, make, command]) => {
    const { shell } = await capturedHome({ 'project/src/__main__.py': PYTHON }, grid);
    const ran = await shell(`${make}; ${WITH_KEY}; corpgrid run -- ${command}`);
    expect(ran, ran.stderr).toMatchObject({ code: 1, miss: expect.stringContaining('needed the variable API_KEY') });
  });

  it.for([
    ['corpgrid run -- sh < a.txt', 1],
    ["corpgrid run --lines a.txt -- sh -c 'eval {line}'", 1],
    ['corpgrid run --lines a.txt -- echo {line}', 0],
    ['corpgrid run -- rev < a.txt', 0],
  ] as const)('counts in an input that is run as code: %s', async ([command, code]) => {
    const { shell } = await capturedHome({ 'project/a.txt': 'echo $API_KEY\n' }, grid);
    const ran = await shell(`${WITH_KEY}; ${command}`);
    expect([ran.code, ran.miss.includes('needed the variable API_KEY')], ran.stderr).toEqual([code, code === 1]);
  });

  it('does not count in a large table, or in a damaged archive', async () => {
    const { shell } = await capturedHome({ 'project/a.zip': 'none' }, grid);
    const ran = await shell(`(seq 300000; echo '"API_KEY"') > a.csv; ${WITH_KEY}; corpgrid run -- cksum a.csv a.zip`);
    expect(ran, ran.stderr).toMatchObject({ code: 0, warnings: [] });
  });

  it('in an unused target of a Makefile gets advice that works', async () => {
    const { shell } = await capturedHome({ 'project/Makefile': 'all:\n\t@echo 1\ndeploy:\n\tpush $(API_KEY)\n' }, grid);
    const advice = /env -u \w+ corpgrid/.exec((await shell(`${WITH_KEY}; corpgrid run -- make`)).miss)?.[0];
    expect(await shell(`${WITH_KEY}; ${advice} run -- make`)).toMatchObject({ code: 0, stdout: '1\n', warnings: [] });
  });
});

it.for([
  ['', 'echo 1'],
  [', also in a repair', 'cat ../rate'],
])('a look-up below a withheld file is no attempt to read it%s', async ([, more]) => {
  const files = { 'project/.env': 'API_KEY=made-up-4711\n', 'project/go.sh': `test -e .env/pyvenv.cfg || ${more}`, rate: '1\n' };
  const { shell } = await capturedHome(files, grid);
  const ran = await shell('corpgrid run -- sh go.sh');
  expect(ran, ran.stderr).toMatchObject({ code: 0, stdout: '1\n', warnings: [] });
});
