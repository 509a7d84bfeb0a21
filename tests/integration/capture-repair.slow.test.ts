import { spawnSync } from 'node:child_process';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { followJob } from '#sdk/client/follow-job.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { capturedHome } from '#tests/support/captured-home.ts';
import type { TreeFiles } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

/** What `corpgrid run --capture` does about the files that shards lack, and about those that they write. */

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await untilPresent(grid, [(await grid.startAgent('desk', { slots: 2, more: ['--allow-host', 'localhost'] })).device]);
});
afterAll(() => grid.end());

const home = (files: TreeFiles) => capturedHome(files, grid);
const numbered = (count: number, name: (n: number) => string): TreeFiles =>
  Object.fromEntries(Array.from({ length: count }, (_, n) => [name(n), `${n}\n`]));
const lines = (count: number): string => Array.from({ length: count }, (_, n) => `${n}\n`).join('');
const isStored = (text: string): boolean => spawnSync('grep', ['-rqF', text, grid.folder]).status === 0;

it('a pattern finds the files of every shard, and the first job leads to its repair', async () => {
  const { shell } = await home(numbered(3, (n) => `site${n}-a.csv`));
  const run = await shell("corpgrid run --capture --array 0-2 -- sh -c 'cat ../site{index}-*.csv; true'");
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: lines(3), warnings: [], trials: 3 });
  expect(run.stderr).not.toContain('captured folders');
  const [first, repair] = run.jobs;
  expect(await shell(`corpgrid results ${first}`)).toMatchObject({ stdout: lines(3), warnings: [] });
  expect(JSON.parse((await shell(`corpgrid jobs ${first} --json`)).stdout)).toMatchObject({ id: first, repairedBy: repair });
  expect(await shell(`corpgrid results ${first} --out got; corpgrid verify got --grid-key ${grid.gridKey}`)).toMatchObject({ code: 0 });
});

it('a sample sheet needs two trials, which send its folder without hidden files and secrets', async () => {
  const canary = `CANARY${'x7'.repeat(20)}`;
  const { shell } = await home({
    ...numbered(30, (n) => `reads/s${n}.txt`),
    'reads/.notes': canary,
    'reads/db.ini': `password = ${canary}`,
    'reads/sub/x': canary,
  });
  const run = await shell(
    "(echo file; for n in $(seq 0 29); do echo ~/reads/s$n.txt; done) > sheet.csv; corpgrid run --capture --csv sheet.csv -- cat '{file}'",
  );
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: lines(30), warnings: [], trials: 2 });
  expect([run.stderr.includes('all visible files in ~/reads/'), isStored(canary)]).toEqual([true, false]);
});

it('a file that only a shard asks for is not sent', async () => {
  const canary = `CANARY${'y8'.repeat(20)}`;
  const { shell } = await home({ 'notes/diary': canary });
  // Only the trial has the user's /etc/hostname.
  const run = await shell("corpgrid run --capture -- sh -c 'test -e /etc/hostname || cat ~/notes/diary; true'");
  expect(run.miss).toMatch(/~\/notes\/diary.* did not use what they lacked\..* Add .*--input \S+\/notes$/);
  expect([run.code, run.jobs.length, isStored(canary)]).toEqual([1, 1, false]);
});

it.for([
  ['--allow-host localhost', 'the job has a network', (n: number) => `.cache/reads/s${n}`, '~/.cache/reads/s{index}'],
  ['', 'would each need a trial', (n: number) => `reads/s${n}/r`, '~/reads/s{index}/r'],
] as const)('with "%s" it gives up, because %s, and the printed options repair all shards', async ([flags, why, name, word]) => {
  const { shell } = await home(numbered(60, name));
  await shell('corpgrid tenants set default --allow-host localhost:443');
  const run = (more: string) => shell(`corpgrid run --capture ${flags} ${more} --array 0-59 -- sh -c 'cat ${word}; true'`);
  const first = await run('');
  expect(first, first.stderr).toMatchObject({ code: 1, miss: expect.stringContaining(why) });
  expect(await run(first.miss.split('. Add ')[1])).toMatchObject({ code: 0, stdout: lines(60), warnings: [] });
});

async function unfollowed() {
  const { shell } = await home(numbered(2, (n) => `lib/${n}`));
  const run = (flags = '') => shell(`corpgrid run --capture --cache --array 0-1 ${flags} -- sh -c 'cat ~/lib/{index}; true'`);
  const { id } = JSON.parse((await run('--no-wait --json')).stdout);
  await followJob(grid.client, id);
  return { shell, run, id };
}

it('a job that nobody follows is repaired later, but not by a colleague', async () => {
  const { shell, id } = await unfollowed();
  const { key } = JSON.parse((await shell('corpgrid keys create colleague --role submitter --json')).stdout);
  await expect(createGridClient({ url: grid.url, key }).repair(id, { shards: [1] })).rejects.toMatchObject({ code: 'FORBIDDEN' });
  expect(await shell(`corpgrid results ${id}`)).toMatchObject({ code: 0, stdout: lines(2), warnings: [] });
});

it('a job that uses marked results fails too', async () => {
  const { shell } = await home(numbered(2, (n) => `lib/${n}`));
  const first = await shell(
    "corpgrid run --capture --no-wait --json --array 0-1 --output 'o{index}' -- sh -c 'cat ~/lib/{index} > o{index}; true'",
  );
  const { miss } = await shell(`corpgrid run --from ${JSON.parse(first.stdout).id} -- cat o0 o1`);
  expect(miss).toMatch(/whose results this job uses, .*shard 1 lacked ~\/lib\/1/);
});

it('sends the user’s own file in the results folder, and lets a shard create a folder of downloads again', async () => {
  const { shell } = await home({});
  const run = (script: string) =>
    shell(`corpgrid run --capture --output out -- sh -c 'mkdir -p results; (${script}) > out; true'; cat results/out`);
  await run('echo 1');
  expect(await run('echo 2')).toMatchObject({ code: 0, stdout: '2\n' });
  await shell('echo 41 > results/baseline');
  expect(await run('cat results/baseline')).toMatchObject({ stdout: expect.stringMatching(/41\n$/), warnings: [] });
});

it('fails if a shard lacks what is beside the original of a match outside the project', async () => {
  const { shell } = await home({ 'store/a.txt': '', 'store/a.txt.idx': '' });
  const run = (suffix: string) => shell(`corpgrid run --capture --each '../store/*.txt' -- sh -c 'cat $(realpath {file}).${suffix}; true'`);
  expect((await run('idx')).miss).toContain('lacked ~/store/a.txt.idx beside');
  expect(await run('other')).toMatchObject({ code: 0, warnings: [] });
});

it.for([
  ["'../store/*/x'", 'ls $(dirname {file})', 'lacked ~/store/a beside'],
  ["'../store/*/x'", 'cat $(dirname {file})/../meta', 'lacked ~/store/meta beside'],
])('--each %s with `%s` fails, because the shard %s', async ([pattern, script, text]) => {
  const { shell } = await home({ 'store/a/x': '', 'store/a/y': '', 'store/meta': '' });
  expect((await shell(`corpgrid run --capture --each ${pattern} -- sh -c '${script}; true'`)).miss).toContain(text);
});

it.for(['', '--capture'])('--cache %s reuses no result of other times for a script that reads them', async (flags) => {
  const { shell } = await home({ [flags ? 'bin/newest.sh' : 'project/newest.sh']: 'ls -t a b', 'project/a': '', 'project/b': '' });
  const run = `corpgrid run ${flags} --cache -- sh ${flags ? '../bin/' : ''}newest.sh`;
  const runs = await shell(`touch -d 2021-01-01 a; ${run}; touch -d 2020-01-01 b; ${run}; ${run}`);
  expect(runs).toMatchObject({ stdout: 'b\na\na\nb\na\nb\n', warnings: [] });
  expect(runs.stderr.match(/\d(?= results? reused)/g)).toEqual(['0', '0', '1']);
});

it('a second step reads the download of the first', async () => {
  const { shell } = await home({});
  await shell("corpgrid run --capture --array 0-1 --output 'o*' -- sh -c 'echo {index} > o{index}'");
  expect(await shell("corpgrid run --capture -- sh -c 'cat results/o*'")).toMatchObject({ stdout: lines(2), warnings: [] });
});

it('--each below a link to a folder gives no warning', async () => {
  const { shell } = await home({ ...numbered(3, (n) => `store/${n}.txt`), 'project/data': '-> ../store' });
  expect(await shell("corpgrid run --capture --each 'data/*.txt' -- cat {file}")).toMatchObject({ stdout: lines(3), warnings: [] });
});

it('repairs a job that stops at its first failure, and tries the shard of a local run', async () => {
  const { shell } = await home(numbered(8, (n) => `lib/${n}`));
  expect((await shell('corpgrid run --capture --local --shard 5 --array 0-7 -- cat ~/lib/{index}')).stdout).toBe('5\n');
  const run = await shell("corpgrid run --capture --fail-fast --max-parallel 1 --array 0-7 -- sh -c 'cat ~/lib/{index}'");
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: lines(8), warnings: [] });
});

it('--cache does not take a marked result for a complete one', async () => {
  const cached = await (await unfollowed()).run();
  expect(cached, cached.stderr).toMatchObject({ stdout: lines(2), warnings: [] });
  expect(await grid.client.job(cached.jobs[0])).toMatchObject({ reused: 2, repairedBy: cached.jobs[1] });
});

it('tries a shard that lacks only a link to what another has used', async () => {
  const { shell } = await home({
    'store/a': '0\n',
    'store/b': '1\n',
    'links/0': '-> ../store',
    'links/1': '-> ../store',
    'links/2': '-> ../store',
  });
  const run = await shell("corpgrid run --capture --array 0-2 -- sh -c 'cat ~/links/{index}/$([ {index} = 0 ] && echo a || echo b)'");
  expect(run, run.stderr).toMatchObject({ stdout: '0\n1\n1\n', warnings: [], jobs: [expect.any(String), expect.any(String)] });
});

it('sends what a tool needs if it renews a cache because of the nanoseconds of a folder', async () => {
  const { shell } = await home({ 'project/go.sh': 'stat -c %y ~/fonts | cmp -s - stamp || cat ~/fonts/*', 'fonts/a': 'scanned\n' });
  const run = await shell("touch -d '2020-01-01 0:0:0.123456789' ~/fonts; stat -c %y ~/fonts > stamp; corpgrid run --capture -- sh go.sh");
  expect(run, run.stderr).toMatchObject({ stdout: 'scanned\n', warnings: [], trials: 1 });
});

it('no later run sends a folder that the user has declined', async () => {
  const { shell } = await home(numbered(4, (n) => `reads/${n}`));
  const answers = '(for word in "y these" "n all"; do until grep -qs "Send ${word#* }" ~/log; do sleep 0.1; done; echo ${word% *}; done)';
  const run = await shell(`${answers} | script -qefc "corpgrid run --capture --array 0-3 -- sh -c 'cat ~/reads/{index}; true'" ~/log`);
  expect(run.stdout).toMatch(/Send all files in ~\/reads\/[^]*error: .*nothing was sent/);
  expect((await shell("corpgrid run --capture --no-wait --array 0-3 -- sh -c 'cat ~/reads/{index}; true'")).stderr).not.toContain(
    'captured folders',
  );
});

it('--cache survives an unrelated file, but not a new one in a listed folder', async () => {
  const { shell } = await home({
    'project/.gitignore': '*.log',
    'project/main.py': 'import json, os\nprint(len(os.listdir(os.path.expanduser("~/data"))))',
    'data/a': '',
  });
  const run = (change: string) => shell(`${change}; corpgrid run --capture --cache --out results -- python3 -B main.py`);
  expect(await run('true')).toMatchObject({ stdout: '1\n', warnings: [] });
  expect((await run('touch ~/notes run.log .main.py.swp')).stderr).toContain('1 result reused');
  expect(await run('touch ~/data/b.txt')).toMatchObject({ stdout: '2\n', warnings: [] });
});

it('finds an upgraded plug-in, and does not warn of an unread file', async () => {
  const { shell } = await home({ 'plugins/vat-1.0/rate': '19\n', 'plugins/README': '' });
  const run = (change: string) => shell(`${change}; corpgrid run --capture -- sh -c 'cat ~/plugins/*-*/rate'`);
  expect(await run('true')).toMatchObject({
    stdout: '19\n',
    warnings: [],
    stderr: expect.stringMatching(/captured names: .*~\/plugins\//),
  });
  expect(await run('rm -r ~/plugins/vat-1.0; mkdir ~/plugins/vat-1.1; echo 21 > ~/plugins/vat-1.1/rate')).toMatchObject({
    stdout: '21\n',
    warnings: [],
  });
});

it('repairs a shard that tries more paths than a record holds, also for a job file', async () => {
  const script = 'n=0; while [ $((n += 1)) -le 4500 ] && [ $1 = 1 ]; do [ -e ~/lib/try$n ]; done; cat ~/lib/$1';
  const job = 'version: 1\nname: busy\nrun: sh job.sh {index}\nshards: { array: 0-1 }\nenvironment: { capture: true }\n';
  const { shell } = await home({ ...numbered(2, (n) => `lib/${n}`), 'project/job.sh': script, 'project/job.yaml': job });
  const run = await shell('corpgrid submit job.yaml --out got >&2; cat got/shard-*');
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: lines(2), warnings: [] });
});

it('fails shards that write outside the project, and the printed option returns them', async () => {
  const { HOME, shell } = await home({ out: null, '.state': null });
  const run = (flags: string) =>
    shell(`corpgrid run --capture ${flags} --array 0-1 -- sh -c 'echo {index} | tee ~/.state/last > ~/out/run{index}.csv'`);
  const { code, stderr } = await run('');
  const advice = /wrote \S+\/out\/run\d.csv outside .* add (--output \. --output '\S+\/out\/\*.csv')/.exec(stderr)?.[1] ?? '';
  expect([code, advice], stderr).toEqual([1, expect.stringContaining('--output')]);
  for (const flags of [advice, "--output '../out/run{index}.csv'"]) {
    expect(await run(flags)).toMatchObject({ code: 0, warnings: [] });
    expect((await shell(`cat results/outside-project${HOME}/out/*; ls ~/out`)).stdout).toBe(lines(2));
  }
});

it('returns no stand-in as an output', async () => {
  const { shell } = await home({ 'project/.gitignore': 'out/', 'project/out/old.txt': 'old' });
  expect((await shell("corpgrid run --capture --output out -- sh -c 'echo out/* > out/new.txt'; ls results/out")).stdout).toBe('new.txt\n');
});

it('sends exported functions, writes below a folder of another user, and says that --watch off checks nothing', async () => {
  const { shell } = await home({ '.tool': null, table: '42\n' });
  const foreign = '[ $(id -u) != 0 ] || { chmod 755 ~/..; chown 4321:4321 ~/..; }; mkdir ~/tmp; export TMPDIR=/var/tmp';
  const run = await shell(
    `${foreign}; rate() { echo 21; }; export -f rate; corpgrid run --capture --watch off -- bash -ec 'date > ~/.tool/last; rate; cat ~/table'`,
  );
  expect(run, run.stderr).toMatchObject({
    stdout: '21\n42\n',
    warnings: [],
    stderr: expect.stringContaining('not checked: the job has --watch off'),
  });
});

it('keeps the time of the working directory', async () => {
  const { shell } = await home({ 'project/own': '4' });
  const run = await shell("touch -d @1500000000 .; corpgrid run --capture -- sh -c 'cat own >&2; stat -c %Y .'");
  expect(run, run.stderr).toMatchObject({ stdout: '1500000000\n' });
});
