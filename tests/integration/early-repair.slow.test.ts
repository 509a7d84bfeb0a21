import { afterAll, beforeAll, expect, it } from 'vitest';

import { followJob } from '#sdk/client/follow-job.ts';
import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { capturedHome } from '#tests/support/captured-home.ts';
import type { TreeFiles } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

/** How the CLI follows, repairs and ends a job whose shards miss something. A command that lacks its file sleeps until it is stopped. */

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await untilPresent(grid, [(await grid.startAgent('desk', { slots: 2, more: ['--allow-host', 'localhost'] })).device]);
});
afterAll(() => grid.end());

const home = (files: TreeFiles = {}) => capturedHome({ 'project/.gitignore': 'rate\n', 'project/rate': '42\n', ...files }, grid);
const RATE = 'cat ra$(echo te)';
const until = (text: string): string => `until grep -qs '${text}' ~/log; do sleep 0.1; done`;
const stateOf = async (id: string): Promise<string> => (await grid.client.job(id)).state;

it('repairs a long job at its start, and shows nothing of the first attempt', async () => {
  const { shell } = await home({ 'project/go.sh': `${RATE} || { echo wrong; echo wrong >&2; sleep 600; }; echo end >&2` });
  const run = await shell('corpgrid run -- sh go.sh');
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '42\n', warnings: [], stderr: expect.stringMatching(/^end$/m) });
  expect(run.stderr).not.toMatch(/wrong|cancelled|failed/);
  expect((await shell(`corpgrid jobs ${run.jobs[0]}`)).stdout).toContain('stopped for a repair');
});

it('repeats the marked and the unfinished shards of a running job, and prints each result once', async () => {
  const { shell } = await home({ 'project/go.sh': `[ $1 = 1 ] || exec echo $1; ${RATE} || sleep 600` });
  const run = await shell('corpgrid run --array 0-3 --max-parallel 1 -- sh go.sh {index}');
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '0\n42\n2\n3\n', stderr: expect.stringContaining('repeats 3 shards') });
  expect(run.stderr).not.toContain('cancelled');
});

it('shows the log of a clean shard while it runs, and does not repeat it after a later miss', async () => {
  const { shell } = await home({ 'project/go.sh': `echo start >&2; sleep 6; ${RATE} 2> /dev/null || sleep 600; echo end >&2` });
  const run = await shell('corpgrid run -- sh go.sh');
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '42\n' });
  expect(run.stderr.match(/^(start|repairing|end)/gm)).toEqual(['start', 'repairing', 'end']);
});

it('says at once that a job with a network is not repeated, and lets it run', async () => {
  const { shell } = await home({ 'project/go.sh': `${RATE} || sleep 600` });
  await shell('corpgrid tenants set default --allow-host localhost:443');
  const run = await shell(`corpgrid run --allow-host localhost -- sh go.sh 2> ~/log & ${until('continues')}; kill $!; wait; cat ~/log >&2`);
  expect(run.stderr).toMatch(/^error: .* lacked rate.* the job has a network.*\nthe job continues$/m);
  expect(run.jobs).toHaveLength(1);
});

it.for(['trying shard', 'repeats 1 shard'])('leaves no job running if it is stopped at "%s"', async (text) => {
  const { shell } = await home({ 'project/go.sh': `${RATE} && sleep 5 || sleep 600` });
  const { jobs } = await shell(`corpgrid run -- sh go.sh 2> ~/log & ${until(text)}; kill $!; wait; cat ~/log >&2`);
  expect(new Set(await Promise.all(jobs.map(stateOf)))).toEqual(new Set(['cancelled']));
});

it('repairs a job that nobody has followed', async () => {
  const { shell } = await home({ 'project/go.sh': `${RATE}; true` });
  const { id } = JSON.parse((await shell('corpgrid run --no-wait --json -- sh go.sh')).stdout);
  await followJob(grid.client, id);
  const fetched = await shell(`cd ..; corpgrid results ${id} --out got >&2; cat got/shard-*`);
  expect(fetched, fetched.stderr).toMatchObject({ code: 0, stdout: '42\n' });
  expect(await shell(`corpgrid results ${id}`)).toMatchObject({ code: 0, stdout: '42\n', trials: 0 });
});

it('lets two commands follow one job through its repair', async () => {
  const { shell } = await home({ 'project/go.sh': `${RATE} || sleep 600` });
  const run = await shell(`corpgrid run --name both -- sh go.sh 2> ~/log & ${until('^job ')}; corpgrid results both --wait; wait $!`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '42\n42\n' });
});

it('fails a pipeline whose first step has missed a file, and then the same command works', async () => {
  const steps = ['a: { run: sh go.sh, outputs: [a], shards: { count: 1 } }', 'b: { run: cat a, from: [a], shards: { count: 1 } }'];
  const { shell } = await home({
    'project/go.sh': `${RATE} > a; true`,
    'project/steps.yaml': `version: 1\njobs:\n  ${steps.join('\n  ')}`,
  });
  const first = await shell('corpgrid submit steps.yaml');
  expect(first, first.stderr).toMatchObject({ code: 1, stderr: expect.stringMatching(/^error: a: .*The same command now sends/m) });
  expect(await shell('corpgrid submit steps.yaml')).toMatchObject({ code: 0, stdout: '42\n' });
});

it('applies no change of a result that is not the local one', async () => {
  const { shell } = await home({ 'project/go.sh': 'cat > /dev/null; echo new > made' });
  const run = await shell('seq 3 | corpgrid run --array 0-1 --apply -- sh go.sh {index} || { echo $?; ls . results; }');
  expect(run.stdout, run.stderr).toMatch(/^1\n\.:\ngo.sh\nrate\nresults\n\nresults:[^]*made/);
});

it('sends piped input only to a single shard that reads it, and reuses no result of another input', async () => {
  const { shell } = await home();
  const count = 'corpgrid run --cache -- wc -l';
  expect((await shell(`${count}; seq 5 | ${count}; seq 3 | ${count}; ${count}`)).stdout).toBe('0\n5\n3\n0\n');
  expect((await shell('seq 2 | while read x; do corpgrid run -- echo $x; done')).stdout).toBe('1\n2\n');
  expect((await shell(`seq 2 | corpgrid run -- sh -c 'read x && ${RATE}'`)).stdout).toBe('42\n');
});

it('gives a shard a standard input of the local type', async () => {
  const { shell } = await home({
    'project/go.sh': 'if [ -p /dev/stdin ]; then echo pipe $(wc -c); elif [ -f /dev/stdin ]; then echo file $(wc -c); else echo none; fi',
  });
  const inputs = ['GO', 'GO < rate', 'GO < empty', 'true | GO', 'seq 200000 | GO'];
  const all = (go: string): string => `touch empty; ${inputs.map((line) => line.replace('GO', go)).join('; ')}`;
  const local = await shell(all('sh go.sh'));
  for (const flags of ['', '--capture'])
    expect(await shell(all(`corpgrid run ${flags} -- sh go.sh`))).toMatchObject({ code: 0, stdout: local.stdout, warnings: [] });
  expect((await shell('seq 200000 | corpgrid run --stdin --array 0-1 -- sh go.sh {index}')).stdout).toBe('pipe 1288895\n'.repeat(2));
  expect(await shell('corpgrid run --stdin -- sh go.sh < empty')).toMatchObject({ stdout: 'file 0\n', warnings: [] });
  expect(await shell('seq 200000 | corpgrid run --stdin -- head -n 1')).toMatchObject({ code: 0, stdout: '1\n' });
});

it('repeats the shards whose pipe ends without data only after they have read it', async () => {
  const { shell } = await home();
  const run = await shell(`{ ${until('^job ')}; } | corpgrid run --array 0-1 -- sh -c "wc -c" {index} 2> ~/log; cat ~/log >&2`);
  expect(run).toMatchObject({ code: 0, stdout: '0\n0\n', warnings: [], stderr: expect.stringContaining('repeats 2 shards') });
});

it.for(['notes', 'results/notes'])('lets a wildcard find earlier downloads, beside %s', async (own) => {
  const { shell } = await home({
    'project/names.sh': 'find . -name "*.out"',
    'project/sum.sh': 'cat */*/*.out; true',
    [`project/${own}`]: '',
  });
  await shell('corpgrid run -- sh -c "mkdir deep; echo 7 > deep/a.out"');
  expect(await shell('corpgrid run -- sh names.sh')).toMatchObject({ code: 0, stdout: './results/deep/a.out\n', trials: 0 });
  expect(await shell('corpgrid run -- sh sum.sh')).toMatchObject({ code: 0, stdout: '7\n', warnings: [] });
});

it('sends a file to a command that first tests the size of its input', async () => {
  const { shell } = await home();
  for (const script of ['[ ! -s /dev/stdin ] || cat', 'cp /dev/stdin /tmp/a; cat /tmp/a', 'stat -L -c %s /dev/stdin'])
    expect((await shell(`corpgrid run -- sh -c '${script}' < rate`)).stdout).toBe(
      (await shell(`sh -c '${script}' < rate`.replaceAll('/tmp/', '~/'))).stdout,
    );
});

it('ends at SIGTERM while it waits for the end of a pipe', async () => {
  const { shell } = await home();
  const run = `corpgrid run -- head -n 1 <&7 2> ~/log & ${until('^repairing')}; kill $!; wait $! || echo $?`;
  expect((await shell(`mkfifo ~/fifo; exec 7<> ~/fifo; echo line >&7; ${run}`)).stdout).toBe('143\n');
});

it('gives a cached job the earlier downloads in a folder that it creates, and otherwise reuses its result', async () => {
  const { shell } = await home({ 'project/new.sh': 'mkdir -p results; date +%N | tee results/time' });
  const [first, second] = [await shell('corpgrid run --cache -- sh new.sh'), await shell('corpgrid run --cache -- sh new.sh')];
  expect(second, second.stderr).toMatchObject({ code: 0, stdout: first.stdout, trials: 0 });
  await shell('corpgrid run -- sh -c "echo 1 > a.csv"');
  for (const use of ['cat results/*.csv', 'echo 2 >> results/a.cs$(echo v); head -n 1 results/a.cs$(echo v)'])
    expect((await shell(`corpgrid run --cache --output none -- sh -c 'mkdir -p results; ${use}'`)).stdout).toBe('1\n');
});

it('applies the deletion of files that were not sent, or says that it cannot', async () => {
  const { shell } = await home({
    'project/.gitignore': 'build\n',
    'project/build/old.o': '1',
    'project/clean.sh': 'rm -rf build; mkdir build; echo 2 > build/new.o',
    'project/take.py': 'import os; print(open("../inbox/" + "a").read()); os.remove("../inbox/" + "a")',
    'inbox/a': '1',
  });
  const clean = await shell('corpgrid run --apply -- sh clean.sh; ls build');
  expect(clean, clean.stderr).toMatchObject({ code: 0, stdout: 'new.o\n' });
  const take = await shell('corpgrid run --apply -- python3 take.py');
  expect(take).toMatchObject({ code: 1, stderr: expect.stringMatching(/inbox\/a.*deleted or replaced it, but it is outside the project/) });
  const { id } = JSON.parse(
    (await shell(`touch .notes; corpgrid run --no-wait --json -- python3 -c 'import os; os.remove(".no" + "tes")'`)).stdout,
  );
  const later = await shell(`corpgrid results ${id} --wait --apply`);
  expect(later).toMatchObject({ code: 1, stderr: expect.stringMatching(/\.notes.*deleted it, but it was not sent/) });
});

it('does not vouch for a shard that lacked a file which has been saved since', async () => {
  const { shell } = await home({ rate: '1', 'project/go.sh': 'cat ../ra$(echo te); true' });
  const { id } = JSON.parse((await shell('corpgrid run --no-wait --json -- sh go.sh')).stdout);
  expect((await shell(`sed -i s/1/1/ ../rate; corpgrid results ${id} --wait`)).stderr).toMatch(/not checked: .* saved since/);
});

it('gives a job that cannot be repaired its earlier downloads', async () => {
  const { shell } = await home({ 'project/go.sh': 'find . -name "*.out" -size +0 | xargs -r cat; echo 1 > a.out' });
  await shell('corpgrid tenants set default --allow-host localhost:443');
  const run = (flags: string) => shell(`corpgrid run ${flags} --exclude rate -- sh go.sh`);
  expect(await run('--allow-host localhost')).toMatchObject({ code: 0, stdout: '' });
  for (const flags of ['--allow-host localhost', '--local'])
    expect(await run(flags)).toMatchObject({ code: 0, stdout: '1\n', warnings: [] });
});

it.for(['', '--allow-host localhost'])('shows the downloads to a cached command that lists the project: %s', async (flags) => {
  const { shell } = await home({ 'project/.gitignore': 'ignored\n', 'project/ignored': '', 'project/go.sh': 'echo *; echo 1 > a.out' });
  await shell('corpgrid tenants set default --allow-host localhost:443');
  const reused = [];
  for (let round = 0; round < 3; round += 1) {
    const { stdout } = await shell('echo *');
    const run = await shell(`corpgrid run --cache ${flags} -- sh go.sh`);
    expect(run, run.stderr).toMatchObject({ code: 0, stdout, warnings: [] });
    reused.push(run.stderr.includes('1 result reused'));
  }
  expect(reused).toEqual([false, false, true]);
});

it('reuses the other shards of a job with a network after a file is added, and lets a new command list the downloads', async () => {
  const { shell } = await home({ 'project/data/a': '1\n', 'project/data/c': '3\n' });
  await shell('corpgrid tenants set default --allow-host localhost:443');
  const run = 'corpgrid run --cache --allow-host localhost';
  const each = `${run} --each 'data/*' -- cp {file} {name}.out`;
  expect((await shell(`${each}; echo 2 > data/b; ${each}`)).stderr).toContain('2 results reused');
  expect(await shell(`${run} -- sh -c 'echo r*'`)).toMatchObject({ code: 0, stdout: 'rate results\n' });
});

it('shows a job with --from the downloads of other jobs, but not those of its source', async () => {
  const { shell } = await home({});
  const { stdout } = await shell(`rm rate; corpgrid run -- touch other.csv; corpgrid run --json -- touch source.csv`);
  for (let round = 0; round < 2; round += 1) {
    const run = await shell(`corpgrid run --from ${JSON.parse(stdout).id} -- sh -c 'echo *.csv */*.csv'`);
    expect(run, run.stderr).toMatchObject({ code: 0, stdout: 'source.csv results/other.csv\n', warnings: [] });
  }
});

it('reuses the result of a job with --from after its first download', async () => {
  const { shell } = await home({});
  const { stdout } = await shell('corpgrid run --json --out ../first -- touch source.csv');
  const run = `corpgrid run --cache --from ${JSON.parse(stdout).id} -- cp source.csv copy.csv`;
  expect((await shell(`${run}; ${run}`)).stderr).toContain('1 result reused');
});

it('reuses the result of a run without --cache, unless its downloads change a listing', async () => {
  const { shell } = await home({
    'project/.gitignore': 'ignored\n',
    'project/ignored': '',
    'project/meta.py': 'import importlib.metadata as m, time; m.entry_points(); print(time.time_ns()); open("a.out", "w")',
  });
  const { stdout } = await shell('corpgrid run -- python3 meta.py');
  expect(await shell('corpgrid run --cache -- python3 meta.py')).toMatchObject({ code: 0, stdout, trials: 0 });
  const list = "-- sh -c 'echo r*; touch a.out'";
  expect((await shell(`rm -r results; corpgrid run ${list}; corpgrid run --cache ${list}`)).stdout).toBe('rate\nrate results\n');
});

it('lets a job that cannot be repaired have unused search paths, and fails if it needs a module there', async () => {
  const { shell } = await home({
    'lib/mine.py': '',
    'project/go.py': 'import sys\ntry: __import__(sys.argv[1])\nexcept ImportError: pass',
  });
  await shell('corpgrid tenants set default --allow-host localhost:443');
  const run = (name: string) =>
    shell(`PYTHONPATH=~/lib LD_LIBRARY_PATH=~/lib corpgrid run --allow-host localhost -- python3 go.py ${name}`);
  expect(await run('json')).toMatchObject({ code: 0, warnings: [] });
  expect(await run('mine')).toMatchObject({ code: 1, miss: expect.stringContaining('lib/mine.py') });
});

it.for(['', '--each in.txt'])('runs a cached make again after touch, but not after a checkout: %s', async (flags) => {
  const { shell } = await home({
    'project/Makefile': 'show: o.txt\n\t@cat o.txt\no.txt: in.txt\n\t@cp in.txt $@\n',
    'project/in.txt': 'new\n',
    'project/o.txt': 'old\n',
  });
  const run = `corpgrid run --cache --output none ${flags} -- make`;
  expect(await shell(`touch -d 2021-01-01 *; ${run}`)).toMatchObject({ stdout: 'old\n', warnings: [] });
  expect(await shell(`touch -d 2021-02-01 *; ${run}`)).toMatchObject({
    stdout: 'old\n',
    stderr: expect.stringContaining('1 result reused'),
  });
  expect(await shell(`touch in.txt; ${run}`)).toMatchObject({ stdout: 'new\n', warnings: [] });
});

it('has the umask, and the path by which the shell has entered the project, also in a repair', async () => {
  const { shell } = await home({ 'links/alias': '-> ../project', 'links/beside': '7\n' });
  for (const script of ['umask; echo $PWD', 'echo $PWD; cd ..; cat besid$(echo e)']) {
    const command = (prefix: string) => shell(`cd ~/links/alias; umask 027; ${prefix} sh -c '${script}'`);
    expect(await command('corpgrid run --array 0-0 --')).toMatchObject({ code: 0, stdout: (await command('')).stdout, warnings: [] });
  }
});

it('applies changes of unsent folders, files and links', async () => {
  const { shell } = await home({ 'project/.gitignore': 'x*\n', 'project/x.out': '1', 'project/link': '-> ../other', other: '' });
  await shell('mkdir -m 700 x1 x2 x3');
  const script = 'rmdir x1; mv x2 x4; chmod 750 x3; echo 2 > x.ou$(echo t); rm lin$(echo k)';
  const run = await shell(`corpgrid run --apply -- sh -c '${script}' && stat -c '%n %a' x? && cat x.out && [ ! -L link ]`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: 'x3 750\nx4 700\n2\n' });
});

it('returns a link that leaves the project through one of its inputs', async () => {
  const { shell } = await home({ 'store/a': '1\n', 'project/data': '-> ../store' });
  const run = await shell("corpgrid run --apply -- sh -c 'mkdir w; ln -s ../data/a w/a; cat w/a' && cat w/a");
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '1\n1\n' });
});

it('fails for a device or a further descriptor that the command reads', async () => {
  const { shell } = await home();
  expect(await shell('corpgrid run --array 0-1 -- head -c 1{index} < /dev/urandom')).toMatchObject({ code: 1 });
  expect(await shell("corpgrid run -- sh -c 'cat <&3; true' 3< rate")).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('descriptor 3'),
  });
});

it('reads the earlier lines of a file to which its output is appended', async () => {
  const { shell } = await home({ 'project/runs.log': 'done\n' });
  expect((await shell("corpgrid run -- sh -c 'cat *.log' >> runs.log; cat runs.log")).stdout).toBe('done\ndone\n');
});

it('withholds a secret behind a link of the project, and fails', async () => {
  const files = { 'app.env': 'PASSWORD=Made-up-4711\n', 'project/.env': '-> ../app.env', 'project/go.sh': 'cat .e$(echo nv); true' };
  const { shell } = await home(files);
  expect(await shell('corpgrid run -- sh go.sh')).toMatchObject({ code: 1, stdout: '', miss: expect.stringMatching(/Add --input .env$/) });
  expect(await shell('corpgrid run --input .env -- sh go.sh')).toMatchObject({ code: 0, stdout: files['app.env'] });
});

it('keeps the times of files that --apply only moves, or gives other permissions', async () => {
  const { shell } = await home({ 'project/a.jpg': '1', 'project/b.jpg': '2', 'project/c.jpg': '3' });
  const run = "corpgrid run --apply -- sh -c 'mv a.jpg d.jpg; chmod 600 b.jpg; echo 4 > c.jpg'";
  expect((await shell(`touch -d 2021-05-01 *.jpg; ${run}; find *.jpg ! -newermt 2022-01-01`)).stdout).toBe('b.jpg\nd.jpg\n');
});

it('does not send its own log to a shard', async () => {
  const { shell } = await home({ 'project/a.log': '1\n' });
  expect((await shell('corpgrid run -- sh -c "cat *.log" 2> err.log')).stdout).toBe('1\n');
});

it('fails several shards that read piped input, unless it is empty', async () => {
  const { shell } = await home();
  const count = 'corpgrid run --array 0-1 -- sh -c "wc -l" {index}';
  expect(await shell(`seq 5 | ${count}`)).toMatchObject({ code: 1, stderr: expect.stringMatching(/< \/dev\/null.*--stdin/) });
  const empty = await shell(`true | ${count}`);
  expect(empty, empty.stderr).toMatchObject({ code: 0, stdout: '0\n0\n', jobs: [expect.any(String)] });
  expect(await shell(`corpgrid results ${empty.jobs[0]}`)).toMatchObject({ code: 0 });
});

it('reads a socket that has data, and does not wait for one that stays silent', async () => {
  const call = "'corpgrid', ['run', '--', 'wc', '-l']";
  const { shell } = await home({
    'project/parent.cjs': `const { execFile, execFileSync } = require('node:child_process');
      process.stdout.write(execFileSync(${call}, { input: 'a\\nb\\n' }));
      execFile(${call}, (error, stdout) => process.stdout.write(error?.message ?? stdout));`,
  });
  expect((await shell('node parent.cjs')).stdout).toBe('2\n0\n');
});
