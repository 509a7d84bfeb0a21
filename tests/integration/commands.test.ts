import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chmod, chown, readdir, readFile, readlink, rm, stat, symlink, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { AppendAnswer, ResultsPage } from '#contract/api/open-jobs.ts';
import { removeScan } from '#runtime/files/scan-cache.ts';
import { connect, type Job } from '#sdk/index.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { runInside, startWaitingJob } from '#tests/support/entered-jobs.ts';
import { readFiles, writeFiles } from '#tests/support/file-sets.ts';
import { checkAppliedRuns, checkDownloadedRuns } from '#tests/support/generated-programs.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { CORPGRID, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { START_PROBE, startOf } from '#tests/support/start-probe.ts';
import { fewestStatements } from '#tests/support/sql-statements.ts';
import { userFolder } from '#tests/support/user-folder.ts';
import { hasFullSandbox, isOwnGrade } from '#tests/support/sandbox-grade.ts';

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await grid.startAgent('desk', { own: isOwnGrade, slots: 2 });
});
afterAll(() => endWithoutLeak(grid));

it.runIf(hasFullSandbox)('a cancelled session delivers its changed files as its result', async () => {
  const job = await startWaitingJob(grid.url, grid.adminKey, { publish: [8_888], run: 'echo draft > notes; echo started; exec sleep 999' });
  await job.cancel();
  const { folder } = await job.download(path.join(grid.folder, 'session'));
  expect(await readFile(path.join(folder, 'notes'), 'utf8')).toBe('draft\n');
});

it('runs a script on each file, delivers the good shards of a failed job with receipts, and retries only the bad one', async () => {
  const { folder, corpgrid } = await userFolder(grid, {
    'in/a.txt': 'pear\nfig\npear\n',
    "in/it's $(here); too.txt": 'kiwi\n',
    'in/empty.txt': '',
    'top.sh':
      'test -s "$1" || { echo "partial row"; echo "no rows in $1" >&2; exit 3; }\nsort "$1" | uniq -c | sort -rn | head -1 | tr -d " "\n',
  });
  const run = await corpgrid(
    'run',
    '--name',
    'top',
    '--each',
    'in/*.txt',
    '--output',
    'top/*',
    '--',
    'sh',
    '-c',
    'mkdir top && sh top.sh {file} > top/{stem}',
  );
  expect(run, run.stderr).toMatchObject({
    code: 1,
    stdout: '',
    stderr: expect.stringMatching(/1 of 3 shards failed.*no rows in.*input: in\/empty\.txt/),
  });
  const results = path.join(folder, 'results');
  expect(await readFiles(results)).toEqual({
    'shard-000001.failed/top/empty': 'partial row\n',
    'top/a': '2pear\n',
    "top/it's $(here); too": '1kiwi\n',
  });
  expect(JSON.parse(await readFile(path.join(results, 'shards.json'), 'utf8'))).toMatchObject([
    { shard: 0, input: { file: 'in/a.txt' }, exitCode: 0, deviceName: 'desk', seconds: expect.any(Number) },
    { shard: 1, input: { file: 'in/empty.txt' }, exitCode: 3, state: 'failed' },
    { shard: 2 },
  ]);
  expect((await corpgrid('logs', 'top', '--stderr', '--shard', '1')).stdout).toBe('no rows in in/empty.txt\n');
  expect(await corpgrid('verify', 'results', '--grid-key', grid.gridKey)).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/2 of 2 receipts are valid\n.*1 of them have no receipt/),
  });
  await writeFile(path.join(results, 'top/a'), '9pear\n');
  expect(await corpgrid('verify', 'results', '--grid-key', grid.gridKey)).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('top/a is not the accepted output'),
  });

  const retried = JSON.parse((await corpgrid('retry', 'top', '--failed', '--json', '--out', 'again')).stdout) as unknown;
  expect(retried).toMatchObject({ state: 'failed', votes: 0, inherited: { shards: 2 }, results: { files: 2, receipts: 2 } });
  await writeFile(path.join(results, '../again/top/added'), 'not an output\n');
  expect(await corpgrid('verify', 'again', '--grid-key', grid.gridKey)).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('no receipt covers 2 of the files in this folder: "shard-000001.failed/top/empty", "top/added"'),
  });
});

describe.each([1, 2])('the generated programs of seed %i', (seed) => {
  it('change the project as the local loop does, with --apply', () => checkAppliedRuns(grid, seed));
  it('deliver every written file below results/', () => checkDownloadedRuns(grid, seed));
});

it('applies neither a conflict between shards nor a hidden file, and fails', async () => {
  const { folder, corpgrid } = await userFolder(grid, { 'a.txt': 'a', 'b.txt': 'b' });
  const run = await corpgrid('run', '--each', '*.txt', '--apply', '--', 'sh', '-c', 'mv {file} out; touch {stem}.done .{stem}');
  expect(run).toMatchObject({ code: 1, stderr: expect.stringMatching(/out was not applied: it is a conflict between shard 0.*--hidden/s) });
  expect((await readdir(folder)).sort()).toEqual(['a.done', 'a.txt', 'b.done', 'b.txt', 'results']);
  expect(await readFiles(path.join(folder, 'results'))).toMatchObject({ 'shard-000000/out': 'a', 'shard-000001/out': 'b' });
});

it('names a cache that is left out in a note', async () => {
  const { corpgrid } = await userFolder(grid, { 'a.txt': '' });
  const { code, stderr } = await corpgrid('run', '--', 'sh', '-c', 'mkdir target; : > target/CACHEDIR.TAG; : > target/app');
  expect([code, stderr]).toEqual([0, expect.stringContaining('--output . --output target')]);
  expect(stderr).not.toContain('warning');
});

it('loses no file whose contents a shard has put where they do not arrive', async () => {
  const kept = { 'cached.txt': '1', 'hidden.txt': '2', 'packed.txt': '3', 'written.txt': '6' };
  const { folder, corpgrid } = await userFolder(grid, { ...kept, 'moved.txt': '4', 'removed.txt': '5' });
  const step =
    'case $0 in c*) mkdir .cache; mv $0 .cache;; h*) mv $0 .h.txt;; p*) gzip $0;; m*) mv $0 new.txt; : > log;; r*) rm $0;; ' +
    'w*) mv $0 .w.txt; echo new > $0; esac';
  const flags = ['--each', '*.txt', '--output', '*.txt', '--output', '.*.txt', '--apply'];
  const run = await corpgrid('run', ...flags, '--', 'sh', '-c', step, '{file}');
  expect(run).toMatchObject({ code: 1, stderr: expect.stringMatching(/hidden.txt was not applied.*other changes/) });
  const files = Object.entries(await readFiles(folder)).filter(([name]) => !/^results\/|\.gitignore$/.test(name));
  expect(Object.fromEntries(files.map(([name, text]) => [name.replace(/^\.corpgrid-replaced-by-apply\/\w+/, 'former'), text]))).toEqual({
    'former/cached.txt': '1',
    'hidden.txt': '2',
    'former/packed.txt': '3',
    'new.txt': '4',
    'former/removed.txt': '5',
    'written.txt': '6',
  });
  expect(await corpgrid('verify', 'results', '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });
});

it('continues from its applied files that git ignores, and gives them one time that `make` accepts', async () => {
  const { folder, corpgrid } = await userFolder(grid, { '.git/HEAD': '', '.gitignore': 'out/\n*.env\n', 'own.env': 'mine', stamp: '' });
  const timeOf = async (name: string) => (await stat(path.join(folder, name))).mtimeMs;
  await utimes(path.join(folder, 'stamp'), 1, 1);
  const apply = (step: string) =>
    corpgrid('run', '--apply', '--', 'sh', '-c', `mkdir -p out/empty; printf ${step} >> out/log; touch stamp; ls`);
  await apply('1');
  const second = await apply('2');
  expect(second, second.stderr).toMatchObject({ code: 0, stdout: 'out\nown.env\nstamp\n' });
  expect((await readFiles(folder))['out/log']).toBe('12');
  expect(await timeOf('stamp')).toBe(await timeOf('out/log'));
  await writeFiles(folder, { 'out/log': 'edited' });
  // A command that replaces the edited file does not read it, so only `run --apply` would send it.
  const submitted = await corpgrid('run', '--no-wait', '--json', '--', 'sh', '-c', 'mkdir -p out; cd out; printf 3 > log');
  const third = await corpgrid('results', JSON.parse(submitted.stdout).id, '--wait', '--apply');
  const [, job = ''] = /out\/log was not uploaded.*delete both and run .* results (\S+) --apply/.exec(third.stderr) ?? [];
  expect([third.code, await readFiles(folder)]).toMatchObject([1, { 'out/log': 'edited', 'out/log.job': '3' }]);
  for (const name of ['out/log', 'out/log.job']) await rm(path.join(folder, name));
  expect(await corpgrid('results', job, '--apply'), third.stderr).toMatchObject({ code: 0 });
  await writeFiles(folder, { 'src/a': '', 'src/.htaccess': '' });
  const last = await corpgrid('run', '--apply', '--', 'sh', '-c', 'cat out/log; ls out; rm -r out src');
  expect(last).toMatchObject({ code: 1, stdout: '3empty\nlog\n' });
  const [, advice = ''] = /src\/\.htaccess\. Run corpgrid (.*--hidden)/.exec(last.stderr) ?? [];
  expect(await corpgrid(...advice.split(' ')), last.stderr).toMatchObject({ code: 0 });
  expect((await readdir(folder)).filter((name) => ['out', 'src'].includes(name))).toEqual([]);
});

it('leaves no stale product that `make` takes for current, after local work during a job', async () => {
  const { folder, corpgrid } = await userFolder(grid, { source: '1', header: '1', tracked: '', app: '\x7fELF1' });
  const timeOf = async (name: string) => (await stat(path.join(folder, name))).mtimeMs;
  await corpgrid('run', '--name', 'timed', '--no-wait', '--', 'sh', '-c', 'printf 2 > source; cat header | tee tracked > product');
  await writeFiles(folder, { header: '2', 'built-here': '1', app: '\x7fELF2' });
  expect(await corpgrid('results', 'timed', '--wait', '--apply')).toMatchObject({ code: 0 });
  for (const name of ['built-here', 'app']) expect(await timeOf(name), name).toBeLessThan(await timeOf('source'));
  for (const name of ['product', 'tracked']) expect(await timeOf(name), name).toBeLessThan(await timeOf('header'));
});

it('does not take the equal appends of two jobs for one', async () => {
  const { folder } = await userFolder(grid, { log: '0' });
  const client = await connect({ url: grid.url, key: grid.adminKey });
  const submit = () => client.run({ workdir: folder, run: 'printf x >> log' });
  const [first, second] = [await submit(), await submit()];
  expect([(await first.apply(folder)).refused, (await first.apply(folder)).refused]).toEqual([[], []]);
  expect((await second.apply(folder)).refused).toEqual([{ path: 'log', reason: expect.stringContaining('another run') }]);
});

it('replaces an absolute link and an unedited download without a conflict', async () => {
  const { folder, corpgrid } = await userFolder(grid, { v1: '1', v2: '2' });
  await symlink(path.join(folder, 'v1'), path.join(folder, 'current'));
  await corpgrid('run', '--', 'sh', '-c', 'printf 1 > r');
  const run = await corpgrid('run', '--apply', '--', 'sh', '-c', 'ln -sfn v2 current; mkdir -p results; printf 2 > results/r');
  expect([run.code, await readlink(path.join(folder, 'current'))], run.stderr).toEqual([0, 'v2']);
  expect(await readFile(path.join(folder, 'results/r'), 'utf8')).toBe('2');
  expect(await corpgrid('run', '--apply', '--output', 'none', '--', 'true')).toMatchObject({ code: 2 });
});

it.runIf(process.platform === 'linux')('deletes and replaces no file whose new place cannot be written', async () => {
  const files = { 'a.txt': 'precious', b: 'b', c: 'c', 'd/e': 'e', f: 'f', g: 'g', 'archive/old': '' };
  const { folder } = await userFolder(grid, files);
  await chmod(path.join(folder, 'archive'), 0o555);
  onTestFinished(() => chmod(path.join(folder, 'archive'), 0o755));
  const asUser = process.getuid?.() === 0 ? ['setpriv', '--bounding-set=-dac_override'] : [];
  const script = 'chmod u+w archive; mv a.txt b d f archive; gzip < c > archive/old; echo new | tee b c d; mv g f; chmod u-w archive';
  const args = [...asUser, process.execPath, CORPGRID, 'run', '--apply', '--', 'sh', '-c', script];
  const env = { ...process.env, CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  const { status, stderr } = spawnSync('env', args, { cwd: folder, env, encoding: 'utf8', timeout: 120_000 });
  expect([status, stderr]).toEqual([1, expect.stringContaining('archive/a.txt was not applied: EACCES: permission denied. Correct')]);
  expect(await readFiles(folder), stderr).toMatchObject(files);
  expect(stderr).not.toContain('deletes those in your project');
});

it('keeps a copied or renamed folder private, and applies the change of a folder’s mode', async () => {
  const { folder, corpgrid } = await userFolder(grid, { 'priv/a': '', 'open/a': '', 'given/a': '', 'each/a': '' });
  for (const name of ['priv', 'open', 'given', 'each']) await chmod(path.join(folder, name), 0o700);
  const script = 'mv priv moved; cp -a given copy; chmod 755 open; touch each/b';
  const run = await corpgrid('run', '--each', 'each/a', '--input', 'given', '--apply', '--', 'sh', '-c', `${script} {file}`);
  expect(run, run.stderr).toMatchObject({ code: 0 });
  const modeOf = async (name: string) => (await stat(path.join(folder, name))).mode & 0o777;
  expect(await Promise.all(['moved', 'copy', 'each', 'open'].map(modeOf))).toEqual([0o700, 0o700, 0o700, 0o755]);
});

it.each([
  [['--each', 'priv/in/*'], 'touch priv/in/new {file}'],
  [['--each', 'priv/*/', '--output', 'priv/*/new'], 'touch {file}/new'],
  [['--input', 'priv/in/a', '--output', '**/new'], 'touch priv/in/new'],
])('keeps the folders above an input private with %j', async (flags, script) => {
  const { folder, corpgrid } = await userFolder(grid, { 'priv/in/a': '' });
  await chmod(path.join(folder, 'priv'), 0o700);
  const run = await corpgrid('run', ...flags, '--', 'sh', '-c', `${script}; ls -ld priv`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: expect.stringMatching(/^drwx------/) });
  expect((await stat(path.join(folder, 'results/priv'))).mode & 0o777).toBe(0o700);
});

it('gives a later job the deletions and the private folders of its sources, and no stray stdout', async () => {
  const { corpgrid } = await userFolder(grid, { 'a.txt': 'a', 'b.txt': 'b', 'emptied/x': '', 'gone/y': '' });
  const script = 'rm -r emptied/x gone; mkdir -m 700 priv; mv b.txt priv/b; touch priv/c';
  await corpgrid('run', '--name', 'moves', '--', 'sh', '-c', script);
  const listing = ': {file}; cat *.txt; echo; echo * priv/*; ls -ld priv | cut -c1-10; rm priv/c';
  const second = await corpgrid(
    'run',
    '--name',
    'lists',
    '--from',
    'moves',
    '--each',
    'priv/b',
    '--output',
    'priv',
    '--',
    'sh',
    '-c',
    listing,
  );
  expect(second.stdout, second.stderr).toBe('a\na.txt emptied priv priv/b priv/c\ndrwx------\n');
  const third = await corpgrid('run', '--from', 'moves', '--from', 'lists', '--each', 'priv/', '--', 'sh', '-c', 'ls {file}; ls -ld priv');
  expect(third.stdout, third.stderr).toMatch(/^b\ndrwx------/);
});

it('saves the stdout that --json does not print, beside --apply', async () => {
  const { folder, corpgrid } = await userFolder(grid, { 'a.txt': 'a' });
  await corpgrid('run', '--apply', '--json', '--', 'sh', '-c', 'printf b >> a.txt; printf answer');
  expect(await readFiles(folder)).toMatchObject({ 'a.txt': 'ab', 'results/shard-000000': 'answer' });
});

it('applies the change of a linked input to its target only, and refuses inputs from outside the project', async () => {
  const { folder, corpgrid } = await userFolder(grid, { 'a.html': '2025' });
  await symlink('a.html', path.join(folder, 'index.html'));
  const apply = (pattern: string) => corpgrid('run', '--each', pattern, '--apply', '--', 'sed', '-i', 's/2025/2026/', '{file}');
  expect(await apply('*.html')).toMatchObject({ code: 0 });
  const link = path.join(folder, 'index.html');
  expect([await readlink(link), await readFile(link, 'utf8')]).toEqual(['a.html', '2026']);
  const outside = await userFolder(grid, { 'data/b.txt': '2025' });
  expect(await apply(path.join(outside.folder, 'data/*'))).toMatchObject({ stderr: expect.stringContaining('data/b.txt is outside') });
  expect((await readdir(folder)).sort()).toEqual(['a.html', 'index.html']);
});

it('retries with the first run’s --apply, stdout and table, and keeps a file that was edited in between', async () => {
  const { folder, corpgrid } = await userFolder(grid, { 'a.txt': 'a', 'b.txt': 'b', 'step.sh': '[ $1 = a.txt ] && printf 1 >> $1' });
  const first = await corpgrid('run', '--name', 'edit', '--each', '*.txt', '--apply', '--table', 't.csv', '--', 'sh', 'step.sh', '{file}');
  expect([first.code, (await readFiles(folder))['a.txt']]).toEqual([1, 'a1']);
  await writeFiles(folder, { 'a.txt': 'mine', 'step.sh': 'printf 2 >> $1; echo $1' });
  const retried = await corpgrid('retry', 'edit', '--failed', '--update');
  expect(retried.stdout, retried.stderr).toContain('b.txt\n');
  const files = await readFiles(folder);
  expect(files, retried.stderr).toMatchObject({ 'b.txt': 'b2', 't.csv': expect.stringContaining('b.txt') });
  expect([retried.code, files['a.txt']]).toEqual([0, 'mine']);
});

it('keeps the parameters of each file, when a retry takes the present files', async () => {
  const { folder, corpgrid } = await userFolder(grid, { 'a.txt': 'a', 'b.txt': 'bad' });
  const step = '[ "$(cat {file})" != bad ] && echo $(cat {file}){rate}$CORPGRID_INDEX > {file}.{rate}';
  await corpgrid('run', '--name', 'product', '--each', '*.txt', '--grid', 'rate=1,2', '--array', '7', '--apply', '--', 'sh', '-c', step);
  await writeFiles(folder, { 'b.txt': 'b' });
  const { code, stderr } = await corpgrid('retry', 'product', '--failed', '--update');
  const files = { 'a.txt.1': 'a17\n', 'a.txt.2': 'a27\n', 'b.txt.1': 'b17\n', 'b.txt.2': 'b27\n' };
  expect([code, await readFiles(folder)], stderr).toMatchObject([0, files]);
});

it('applies no change twice, when a retry takes the present files', async () => {
  const step = 'grep -q bad $1 && exit 1; printf + >> $1; printf %s $1 >> log; case $1 in c*) rm $1; esac';
  const { folder, corpgrid } = await userFolder(grid, { 'a.txt': 'a', 'b.txt': 'bad', 'c.txt': 'bad', log: '' });
  await corpgrid('run', '--name', 'twice', '--each', '*.txt', '--apply', '--', 'sh', '-c', step, 'sh', '{file}');
  expect(await corpgrid('retry', 'twice', '--update')).toMatchObject({ stderr: expect.stringContaining('run on their own output') });
  await writeFiles(folder, { 'c.txt': 'c' });
  expect((await corpgrid('retry', 'twice', '--failed', '--update')).code).toBe(1);
  await writeFiles(folder, { 'b.txt': 'b' });
  const last = await corpgrid('retry', 'twice', '--failed', '--update');
  const files = await readFiles(folder);
  expect([last.code, files], last.stderr).toEqual([0, { 'a.txt': 'a+', 'b.txt': 'b+', log: 'a.txtc.txtb.txt' }]);
});

it('applies each change of a retry once, without the client’s cache', async () => {
  const { folder, corpgrid } = await userFolder(grid, { 'a.txt': 'a', 'b.txt': 'b', 'step.sh': '[ $1 = a.txt ] && printf + >> $1' });
  const first = await corpgrid('run', '--each', '*.txt', '--apply', '--', 'sh', 'step.sh', '{file}');
  const [, id = ''] = /^job ([\w-]{36})/m.exec(first.stderr) ?? [];
  for (const record of ['origin', 'delivery', 'applied-job']) removeScan(`${record}-${id}`);
  const retry = () => corpgrid('retry', id, '--failed', '--update');
  await writeFiles(folder, { 'a.txt': 'a+edited' });
  expect(await retry()).toMatchObject({ code: 2, stderr: expect.stringContaining('no record of whether the job was applied') });
  await writeFiles(folder, { 'a.txt': 'a+', 'step.sh': 'printf + >> $1' });
  const { code, stderr } = await retry();
  expect([code, await readFiles(folder)], stderr).toMatchObject([0, { 'a.txt': 'a+', 'b.txt': 'b+' }]);
});

it('runs one command with few modules and requests, and without `fetch`', async () => {
  const { folder, corpgrid } = await userFolder(grid, { note: 'new to the grid\n' });
  // This builds the bundle if it is stale.
  await corpgrid('--version');
  const ended = await runCorpgrid(
    ['run', '--', 'cat', 'note'],
    { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, ...START_PROBE },
    folder,
  );
  expect(ended).toMatchObject({ code: 0, stdout: 'new to the grid\n' });
  const { files, builtins, bundledBytes, processes, requests } = startOf(ended);
  expect(files).toEqual(['corpgrid.ts', 'run-bundle.js', 'locations.js', 'rename-sync.js']);
  expect(bundledBytes).toBeGreaterThan(0);
  expect(bundledBytes).toBeLessThan(1_200_000);
  expect([processes, builtins.filter((name) => /undici|^tls$/.test(name))]).toEqual([0, []]);
  // How often the long poll is renewed depends on time. The batch has the folder and the times of its files.
  const others = requests.filter((request) => !request.includes('seen=')).map((request) => request.replaceAll(/\?.*|[\da-f-]{36,}/g, ''));
  expect(others.sort()).toEqual([
    'GET /api/jobs//record',
    'GET /api/jobs//updates',
    'POST /api/jobs',
    'POST /api/objects/batch',
    'POST /api/objects/missing',
  ]);
});

it('keeps the spelling of numbers, and guesses no encoding', async () => {
  const { folder, corpgrid } = await userFolder(grid, { 'rows.jsonl': '{"n":[1.50,12345678901234567890]}\n' });
  await writeFile(path.join(folder, 'rows.csv'), 'price\n5 \x80\n', 'latin1');
  expect((await corpgrid('run', '--csv', 'rows.csv', '--', 'echo', '{price}')).stderr).toContain('line 2 of rows.csv is not UTF-8');
  const table = await corpgrid('run', '--jsonl', 'rows.jsonl', '--table', '-', '--', 'printf', '\\173"got":%s,"rate":0.10\\175', '{n}');
  expect(table.stdout, table.stderr).toContain('"[1.50,12345678901234567890]",0.10');
});

it('runs only the new row of a CSV file with --cache', async () => {
  const { folder, corpgrid } = await userFolder(grid, { 'rows.csv': 'name\nb\n' });
  const run = () =>
    corpgrid('run', '--cache', '--csv', 'rows.csv', '--out', 'cached', '--', 'sh', '-c', 'echo {name} $(cat /proc/sys/kernel/random/uuid)');
  const first = await run();
  await writeFile(path.join(folder, 'rows.csv'), 'name\na\nb\n');
  const second = await run();
  expect(second, second.stderr).toMatchObject({ code: 0, stderr: expect.stringContaining('1 result reused') });
  expect(second.stdout.split(/(?<=\n)/)).toEqual([expect.stringMatching(/^a \S{36}\n$/), first.stdout]);
  expect(await corpgrid('verify', 'cached', '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });
});

it('keeps the times of files, and returns a written one without --output', async () => {
  const { folder, corpgrid } = await userFolder(grid, { target: '', source: '' });
  await utimes(path.join(folder, 'target'), 1000, 1000);
  expect(await corpgrid('run', '--', 'sh', '-c', 'find . -type f -newer target; touch answer.txt')).toMatchObject({
    stdout: './source\n',
    stderr: expect.not.stringContaining('warning'),
  });
  expect(await readFiles(path.join(folder, 'results'))).toEqual({ 'answer.txt': '' });
});

it.runIf(process.platform === 'linux')('fails without a stack trace if its standard output is on a full disk', async () => {
  const { folder, corpgrid } = await userFolder(grid);
  await corpgrid('run', '--no-wait', '--name', 'entered', '--', 'sh', '-c', 'echo up >&2; sleep 600');
  onTestFinished(async () => void (await corpgrid('cancel', 'entered')));
  await expect.poll(async () => (await corpgrid('logs', 'entered', '--stderr')).stdout).toContain('up');
  const env = { ...process.env, CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  for (const command of [...(hasFullSandbox ? ['exec entered -- yes'] : []), 'run -- seq 100000', 'jobs']) {
    const args = ['-c', `exec "$@" ${command} > /dev/full`, 'sh', process.execPath, CORPGRID];
    const { status, stderr } = spawnSync('sh', args, { cwd: folder, env, encoding: 'utf8', timeout: 120_000 });
    expect([status, stderr.match(/.*ENOSPC|^ +at /gm)], stderr).toEqual([1, ['corpgrid: cannot write the standard output: ENOSPC']]);
  }
});

it('runs a command for a program that uses the SDK', async () => {
  const client = await connect({ url: grid.url, key: grid.adminKey, transport: 'socket.io' });
  const job = await client.run({ run: ['echo', 'hello'], workdir: false });
  expect(await (await job.results())[0]?.text()).toBe('hello\n');
  expect(await job.verify()).toMatchObject({ ok: true });
});

it('needs a bounded number of SQL statements for a job of one command', async () => {
  const client = await connect({ url: grid.url, key: grid.adminKey });
  const run = async (): Promise<unknown> => (await client.run({ run: ['true'], workdir: false })).results();
  expect(await fewestStatements(grid, run, 70)).toBeLessThanOrEqual(70);
});

it('needs three SQL statements for an appended shard that its client waits for', async () => {
  const job = await (await connect({ url: grid.url, key: grid.adminKey })).open({ run: ['true'], workdir: false });
  onTestFinished(async () => void (await job.cancel()));
  let [first, cursor] = [0, ''];
  const append = async () =>
    AppendAnswer.parse(await grid.client.post(`/api/jobs/${job.id}/shards?cursor=${cursor}`, { first, shards: [{}] }));
  async function call(): Promise<void> {
    let { page } = await append();
    while (!page?.results.length) page = ResultsPage.parse(await grid.client.post(`/api/jobs/${job.id}/results`, { cursor }));
    expect(page.results).toMatchObject([{ shard: first, state: 'done' }]);
  }
  // The repeated append finds the result however slow the machine is.
  await call();
  expect(await append()).toMatchObject({ shards: 1, unfinished: 0, page: { cursor: '0', results: [{ shard: 0 }] } });
  async function next(): Promise<void> {
    [first, cursor] = [first + 1, `0-${first}`];
    await call();
  }
  // The key, the append with its lease, and the vote.
  expect(await fewestStatements(grid, next, 3)).toBe(3);
});

it('delivers results in shard order while a later shard still runs, and the rest after the end', async () => {
  const env = { ...process.env, CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  const { folder } = await userFolder(grid);
  const script = 'test {index} = 2 && sleep 600; echo {index}';
  const args = ['run', '--name', 'early', '--no-workdir', '--array', '1-3', '--out', 'out', '--', 'sh', '-c', script];
  const cli = spawn(process.execPath, [CORPGRID, ...args], { cwd: folder, env, stdio: ['ignore', 'pipe', 'ignore'] });
  onTestFinished(() => void cli.kill());
  const closed = once(cli, 'close');
  const printed = cli.stdout.setEncoding('utf8')[Symbol.asyncIterator]();
  expect((await printed.next()).value).toBe('1\n');

  const job = await (await connect({ url: grid.url, key: grid.adminKey })).jobs.get('early');
  for await (const { counts } of job.progress()) if (counts.provisional === 2) break;
  const streamed: string[] = [];
  for await (const result of job.stream()) {
    streamed.push(result.ok ? await result.text() : 'none');
    if (result.shard === 0) expect(await job.cancel()).toMatchObject({ state: 'cancelled' });
  }
  expect(streamed).toEqual(['1\n', 'none', '3\n']);
  expect((await printed.next()).value).toBe('3\n');
  expect(await closed).toEqual([1, null]);
  expect((await readdir(path.join(folder, 'out'))).sort()).toEqual(['partial.json', 'shard-000000', 'shard-000002', 'shards.json']);
});

describe.runIf(hasFullSandbox)('after the coordinator was killed under two running jobs', () => {
  const SAVES = 'f=$CORPGRID_CHECKPOINT_DIR/state; test -e $f || { echo saved > $f; echo started >&2; sleep 600; }; cp $f first';
  let entered: Job;
  let lastStep: Job;
  beforeAll(async () => {
    const first = await startWaitingJob(grid.url, grid.adminKey, {
      run: ['sh', '-c', SAVES],
      outputs: ['first'],
      checkpoint: { everySeconds: 600 },
    });
    lastStep = await (
      await connect({ url: grid.url, key: grid.adminKey })
    ).run({ run: ['cat', 'first'], workdir: false, from: [first.id] });
    entered = await startWaitingJob(grid.url, grid.adminKey, { cache: true });
    await runInside(entered, 'echo changed > next');
    await grid.coordinator.kill();
    await grid.restartCoordinator();
    await untilPresent(grid, [grid.agents[0].device]);
  });

  it('an entered result keeps its mark, and is not reused', async () => {
    expect(await entered.status()).toMatchObject({ entered: [0] });
    await runInside(entered, 'mv next go');
    const [result] = await entered.results();
    expect([result?.entered, await result?.text()]).toEqual([true, 'changed\n']);
    const again = await startWaitingJob(grid.url, grid.adminKey, { cache: true });
    expect(await again.cancel()).toMatchObject({ state: 'cancelled', reused: 0 });
  });

  it('a pipeline finishes from the checkpoint that its agent saved when it was stopped', async () => {
    expect(await grid.agents[0].stop()).toBe(0);
    await grid.startAgent('desk', { slots: 2 });
    expect(await (await lastStep.results())[0]?.text()).toBe('saved\n');
    expect(await lastStep.verify()).toMatchObject({ ok: true });
  });
});

// Root may choose any group, and another user one of their further groups.
const otherGroup = process.getuid?.() === 0 ? 50 : process.getgroups?.().find((gid) => gid !== process.getgid?.());
it.runIf(otherGroup !== undefined)('keeps the group of a file that --apply edits, moves or compresses', async () => {
  const { folder, corpgrid } = await userFolder(grid, { edited: '1', moved: '2', packed: '3' });
  for (const name of await readdir(folder)) {
    await chown(path.join(folder, name), -1, otherGroup ?? 0);
    await chmod(path.join(folder, name), 0o640);
  }
  expect(await corpgrid('run', '--apply', '--', 'sh', '-c', 'echo x >> edited; mv moved there; gzip packed')).toMatchObject({ code: 0 });
  for (const name of ['edited', 'there', 'packed.gz'])
    expect(await stat(path.join(folder, name))).toMatchObject({ gid: otherGroup, mode: 0o100_640 });
});
