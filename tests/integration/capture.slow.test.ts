import { spawnSync } from 'node:child_process';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { capturedHome } from '#tests/support/captured-home.ts';
import type { TreeFiles } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

/** `corpgrid run --capture` from a shell, on a real grid. */

const LONG = { timeout: 600_000 };

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await untilPresent(grid, [(await grid.startAgent('desk', { slots: 2 })).device]);
});
afterAll(() => grid.end());

const home = (files: TreeFiles, on = grid) => capturedHome(files, on);

it('a repair and a capture give a built program its paths, settings and library, and an edit needs no trial', LONG, async () => {
  const { shell } = await home({
    'lib/area.c': 'int area(int a) { return a * a; }',
    'project/.gitignore': 'build/',
    'project/check.c': '#include <stdio.h>\nint area(int); int main() { printf("%d\\n", area(3)); }',
    'project/go.sh': 'build/check; pwd -P; echo ~ $SCALE $(ulimit -s) $(date -d @0 +%H) ${SSH_AUTH_SOCK-none} ${https_proxy-none}',
  });
  const build = 'cc -shared -fPIC -o ~/lib/libarea.so ~/lib/area.c; cc -o build/check check.c -L ~/lib -larea -Wl,-rpath,$HOME/lib';
  const profile = 'ulimit -s unlimited; export SCALE=2.5 TZ=Asia/Tokyo;';
  const captured = () => shell(`${profile} SSH_AUTH_SOCK=/x https_proxy=http://127.0.0.1:9 corpgrid run --capture -- sh -e go.sh`);
  const local = await shell(`mkdir build; ${build}; ${profile} sh go.sh`);
  const plain = await shell(`${profile} corpgrid run -- sh -e go.sh`);
  expect(plain, plain.stderr).toMatchObject({ code: 0, stdout: local.stdout, warnings: [], hasTried: true });
  const first = await captured();
  expect(first, first.stderr).toMatchObject({ code: 0, stdout: local.stdout, warnings: [], hasTried: true });
  expect(first.stderr).toMatch(/captured files: system software .*~\/lib\/ .*\ncaptured variables: HOME, LANG, PATH, SCALE, TZ\n/);
  const edited = await shell(`sed -i s/3/4/ check.c; ${build}; ${profile} sh go.sh`);
  expect(await captured()).toMatchObject({ code: 0, stdout: edited.stdout, warnings: [], hasTried: false });
  expect((await shell(`${profile} corpgrid run --capture --local -- sh -e go.sh`)).stdout).toBe(edited.stdout);
});

it('sends a used package whole, and repairs only the shard that has missed a file', LONG, async () => {
  const { shell } = await home({
    'py/lab/__init__.py': '',
    'py/lab/m0.py': 'print(0)',
    'py/lab/m1.py': 'print(1)',
    'py/lab/m2.py': 'import os\nprint(open(os.path.expanduser("~/tables/two")).read())',
    'tables/two': '2',
    'tables/unused': 'private',
  });
  const run = () => shell('PYTHONPATH=~/py corpgrid run --capture --array 0-2 -- python3 -c "import lab.m{index}"');
  const first = await run();
  expect(first, first.stderr).toMatchObject({ code: 0, stdout: '0\n1\n2\n', warnings: [], trials: 2 });
  expect(await grid.client.job(first.jobs[1])).toMatchObject({ repairOf: first.jobs[0], inherited: { shards: 2 } });
  expect(await run()).toMatchObject({ code: 0, stdout: '0\n1\n2\n', warnings: [], trials: 0 });
  const files = await grid.client.jobFiles((await grid.client.jobs())[0]?.id ?? '');
  expect(JSON.stringify(files)).not.toContain('tables/unused');
});

it('sends a module that an edit imports, although the program can do without it', LONG, async () => {
  const { shell } = await home({ 'py/old.py': '', 'py/fast/__init__.py': 'name = "fast"', 'project/main.py': 'import old' });
  const run = () => shell('PYTHONPATH=~/py corpgrid run --capture -- python3 main.py');
  expect(await run()).toMatchObject({ code: 0, warnings: [] });
  await shell(`printf 'import old\\ntry: from fast import name\\nexcept ImportError: name = "slow"\\nprint(name)' > main.py`);
  expect(await run()).toMatchObject({ code: 0, stdout: 'fast\n', warnings: [] });
});

it(
  'sends the folders that are written to, a file that is opened exclusively, and variables named like those of a login',
  LONG,
  async () => {
    const { shell } = await home({ 'project/.gitignore': 'logs/\nstate', 'project/logs/old': '', 'project/state': 'kept\n', cache: null });
    const create = `perl -MFcntl -e "sysopen F, q(state), O_CREAT | O_EXCL | O_RDWR"`;
    const script = `: > logs/new; mkdir ~/cache/new; ${create}; cat state; echo $GRID_SIZE $HISTOGRAM_BINS $TERMS`;
    const { code, stdout, stderr } = await shell(`GRID_SIZE=1 HISTOGRAM_BINS=2 TERMS=3 corpgrid run --capture -- sh -ec '${script}'`);
    expect([code, stdout], stderr).toEqual([0, 'kept\n1 2 3\n']);
  },
);

it('keys and tokens reach neither the store nor the spec, although the program reads them', LONG, async () => {
  const canary = `CANARY${'x7'.repeat(20)}`;
  const { shell } = await home({
    '.ssh/id_ed25519': canary,
    '.config/tool/settings.ini': `password = ${canary}`,
    'notes.md': `my token is ghp_${canary}`,
    key: `-----BEGIN PRIVATE KEY-----\n${canary}`,
    '.Rprofile': `Sys.setenv(DB_PASSWORD = "${canary}")`,
    'gems/app/master.key': canary,
    'sdk/go1.24/src/crypto/tls/example_test.go': `-----BEGIN PRIVATE KEY-----\n${'A'.repeat(40)}`,
    'later.ini': 'size = 1\n',
    'ca.pem': '-----BEGIN CERTIFICATE-----\npublic\n',
    'project/credentials.json': `{"a": "${canary}"}`,
    'project/node_modules/auth-token/secrets.json': 'source\n',
  });
  const names =
    '~/.Rprofile ~/gems/*/* ~/.ssh/id_ed25519 ~/.config/tool/settings.ini ~/notes.md ~/key credentials.json ~/later.ini ~/ca.pem node_modules/*/*';
  const variables = `API_KEY=${canary} DATABASE=postgres://ana:${canary}@db/x`;
  const run = () =>
    shell(
      `${variables} corpgrid run --capture -- sh -c 'cat ${names} 2>/dev/null; wc -l < ~/sdk/go1.24/src/crypto/tls/example_test.go; echo $API_KEY$DATABASE'`,
    );
  const { code, stdout, stderr, miss } = await run();
  expect([code, miss]).toEqual([
    1,
    expect.stringMatching(/tried to read credentials.json, which was withheld.*variable API_KEY, DATABASE/),
  ]);
  expect(stdout, stderr).toBe('size = 1\n-----BEGIN CERTIFICATE-----\npublic\nsource\n1\n\n');
  expect(stderr).toMatch(/left out: API_KEY, DATABASE[^]*left out: .*credentials\.json.*looks secret/);
  await shell(`echo 'password = ${canary}' >> ~/later.ini`);
  expect((await run()).stdout).not.toContain('size');
  expect(spawnSync('grep', ['-rlF', canary, grid.folder], { encoding: 'utf8' }).stdout).toBe('');
});

it('the secrets of a plain job’s project do not reach the grid, and fail it only if it reads them', LONG, async () => {
  const canary = `CANARY${'y8'.repeat(20)}`;
  const { shell } = await home({
    'project/.gitignore': 'local.ini\n',
    'project/local.ini': `password = ${canary}`,
    'project/id_rsa': `-----BEGIN PRIVATE KEY-----\n${canary}`,
    'project/.env': `API_KEY=${canary}`,
    'project/data.txt': 'data\n',
  });
  expect(await shell('corpgrid run -- cat data.txt; echo $?')).toMatchObject({ stdout: 'data\n0\n', warnings: [] });
  for (const flags of ['', '--workdir .', '--clean']) {
    const { stdout, stderr } = await shell(
      `corpgrid run ${flags} -- sh -c 'cat id_rsa .env local.ini data.txt 2>/dev/null; true' || echo $?`,
    );
    expect(stdout, stderr).toBe('data\n1\n');
    expect(stderr).toMatch(/--exclude hides it.* Add --input id_rsa --input \.env --input local\.ini$/m);
  }
  expect(spawnSync('grep', ['-rlF', canary, grid.folder], { encoding: 'utf8' }).stdout).toBe('');
});

it('has inputs and the files of shards at their paths, lists a folder as it is here, and sends no whole home folder', LONG, async () => {
  const more = Object.fromEntries(['a', 'b', 'c', 'd', 'e'].map((name) => [name, '']));
  const { shell } = await home({ 'data/1': 'a', 'data/2': 'b', 'project/in/x': 'x', 'project/in/y': 'y', ...more });
  const run = (flags: string) =>
    shell(
      `corpgrid run --capture ${flags} --each 'in/*' --output '{name}.out' -- sh -c '(cat {file}; echo ~/data/* | wc -w) > {name}.out'; cat results/*.out`,
    );
  for (const flags of ['', '--input ~/data']) expect(await run(flags)).toMatchObject({ stdout: 'x2\ny2\n', warnings: [] });
  for (const words of ['--input ~ -- true', '-- grep -r x ..'])
    expect(await shell(`corpgrid run --capture ${words}`)).toMatchObject({ code: 2, stderr: expect.stringContaining('home folder') });
});

it('asks on a terminal only when the list grows', LONG, async () => {
  const { shell } = await home({});
  const answer = (word: string, variable = '') =>
    shell(`echo ${word} | ${variable} script -qec 'corpgrid run --capture -- echo ran' /dev/null`);
  expect((await answer('n')).stdout).toMatch(/\[y\/N\][^]*nothing was sent/);
  expect((await answer('y')).stdout).toMatch(/\[y\/N\][^]*ran/);
  expect((await answer('n')).stdout).not.toContain('[y/N]');
  expect((await answer('n', 'MORE=1')).stdout).toContain('Send $MORE?');
});

it('stops a long trial, and gives that of the repair more time', LONG, async () => {
  const { shell } = await home({ late: 'found\n' });
  // Only the trial has the user's /etc/hostname, and so waits.
  const run = () => shell(`corpgrid run --capture -- sh -c 'test ! -e /etc/hostname || sleep 62; cat ~/late'`);
  expect(await run()).toMatchObject({
    code: 0,
    stdout: 'found\n',
    stderr: expect.stringMatching(/the trial was stopped[^]*trying shard 0/),
  });
});

it('names other options where the trial cannot run', LONG, async () => {
  const { shell } = await home({});
  const { code, stderr } = await shell(`perl ${ROOT}/tests/support/without-namespaces.pl corpgrid run --capture -- true`);
  expect([code, stderr]).toEqual([2, expect.stringMatching(/cannot run the trial[^]*--input.*--bring/)]);
});

it('finds an old entry of a crowded folder with a mount, and lists all of them', LONG, async () => {
  const many = Object.fromEntries(Array.from({ length: 420 }, (_, n) => [`crowded/${n}`, '']));
  const { shell } = await home({ ...many, 'crowded/old/table': '42', alias: '-> crowded/old' });
  const run = 'touch -d 2001-01-01 ~/crowded/old; TMPDIR=~/crowded corpgrid run --capture --';
  expect(await shell(`${run} cat ~/alias/table`)).toMatchObject({ code: 0, stdout: expect.stringMatching(/^42/), warnings: [] });
  expect(await shell(`${run} ls ~/crowded | grep -cx '[0-9]*'`)).toMatchObject({ stdout: '420\n', warnings: [], miss: '' });
});

it('does not ask for endless trials because a tool examines the system only on a new machine', LONG, async () => {
  const { shell } = await home({ 'project/go.sh': 'ls ~ | grep -q unused || test -e /usr/include/linux; echo 42', unused: '' });
  for (const hasTried of [true, false])
    expect(await shell('corpgrid run --capture -- sh go.sh')).toMatchObject({ code: 0, stdout: '42\n', warnings: [], hasTried });
});

it('sends what a tool needs if it builds again because of a new ctime', LONG, async () => {
  const { shell } = await home({ 'project/go.sh': 'stat -c %z go.sh | cmp -s - stamp || cat ~/compiler', compiler: 'built\n' });
  const run = await shell('stat -c %z go.sh > stamp; corpgrid run --capture -- sh go.sh; sh go.sh');
  expect(run).toMatchObject({ code: 0, stdout: 'built\n', warnings: [] });
});
