import { mkdtempSync, rmSync } from 'node:fs';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { answering, capturedHome } from '#tests/support/captured-home.ts';
import { writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

/** Shards whose files are behind links, and whose user is at a terminal, compared with the local command. */

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await untilPresent(grid, [(await grid.startAgent('desk', { slots: 2, more: ['--allow-host', 'localhost'] })).device]);
});
afterAll(() => grid.end());

/** Each layout gives the project data/a.csv and data/b.csv. `$FAR` is outside the home folder and /tmp. */
const LAYOUTS = {
  'links to files of the project': 'mkdir data; cp -r $FAR/raw .; ln -s ../raw/a.csv ../raw/b.csv data/',
  'links into a hidden folder': 'mkdir data; cp -r $FAR/raw .store; ln -s ../.store/a.csv ../.store/b.csv data/',
  'links to files elsewhere': 'mkdir data; ln -s $FAR/raw/a.csv $FAR/raw/b.csv data/',
  'a link to a private folder of the project': 'cp -r $FAR/raw .; chmod 700 raw; ln -s raw data',
  'a link to a folder beside the project': 'cp -r $FAR/raw ..; ln -s ../raw data',
  'a link to a folder elsewhere': 'ln -s $FAR/raw data',
  'a chain of links': 'mkdir $FAR/v2; ln -s ../raw/a.csv ../raw/b.csv $FAR/v2/; ln -s v2 $FAR/latest; ln -s $FAR/latest data',
};

async function project(layout: string) {
  const far = mkdtempSync('/var/tmp/far-');
  onTestFinished(() => rmSync(far, { recursive: true }));
  writeTree(far, { 'raw/a.csv': '1\n', 'raw/b.csv': '2\n', 'raw/a.csv.index': 'of a\n', 'raw/b.csv.index': 'of b\n' });
  const { shell } = await capturedHome({}, grid);
  expect(await shell(`FAR=${far}; ${layout}`)).toMatchObject({ code: 0 });
  async function compared(script: string, flags = '', pattern = 'data/*.csv') {
    const run = await shell(`corpgrid run ${flags} --each '${pattern}' -- sh -c '${script}' {file}`);
    const local = await shell(`for file in ${pattern}; do sh -c '${script}' "\${file%/}"; done`);
    expect(run, run.stderr).toMatchObject({ code: 0, stdout: local.stdout, warnings: [] });
    expect(run.stderr).not.toContain('not checked');
    return run;
  }
  return { shell, compared };
}

const IDENTITY = 'cat $0; realpath $0; readlink $0 data; stat -c %F $0 data; cd data; pwd -P';

describe.for(Object.entries(LAYOUTS))('with %s', ([, layout]) => {
  it('the first job sees the links', async () => {
    const { compared, shell } = await project(layout);
    expect((await compared(IDENTITY)).jobs).toHaveLength(1);
    expect(await shell('find results -name "*.csv" -o -name raw 2> /dev/null || true')).toMatchObject({ stdout: '' });
  });

  it('a repair sends what is beside the target, and what is beside the link', async () => {
    const { compared } = await project(layout);
    await compared('cat $(realpath $0).index; test -e $0.index || echo none');
    await compared('cat data/*.csv; ls data/');
  });

  it.for(['', "--output 'data/*.out' --output '*/*.csv' --output '.store/*'"])(
    'writes through the links return with "%s"',
    async (flags) => {
      const { shell } = await project(layout);
      const run = await shell(`corpgrid run ${flags} --each 'data/*.csv' -- sh -c 'cp {file} {file}.out; echo more >> {file}'`);
      expect(run, run.stderr).toMatchObject({ code: 0, warnings: [] });
      const found = await shell('for name in a.csv a.csv.out b.csv b.csv.out; do cat $(find results -type f -name $name | head -1); done');
      expect(found.stdout).toBe('1\nmore\n1\n2\nmore\n2\n');
    },
  );
});

it.for(['links into a hidden folder', 'a chain of links'] as const)('a capture has %s', async (name) => {
  const { compared } = await project(LAYOUTS[name]);
  expect((await compared(IDENTITY, '--capture')).jobs).toHaveLength(1);
});

it('a shard’s folder has its own links, also in a job that cannot be repeated', async () => {
  const layout = 'for n in a b; do mkdir -p $FAR/all/$n; ln -s $FAR/raw/$n.csv $FAR/all/$n/reads; done; ln -s $FAR/all samples';
  const { shell, compared } = await project(layout);
  await shell('corpgrid tenants set default --allow-host localhost:443');
  await compared('cd $0; pwd -P; find . -type l; readlink reads; tee out < reads', '--allow-host localhost', 'samples/*/');
  expect(await shell('find results -name "reads" -o -name out | sort')).toMatchObject({
    stdout: 'results/samples/a/out\nresults/samples/b/out\n',
  });
});

it('returns the links and deletions in a linked folder, and fails for what no link leads to any more', async () => {
  const { shell } = await project(LAYOUTS['a link to a folder elsewhere']);
  const run = await shell("corpgrid run --each data/a.csv -- sh -c 'gzip {file}; ln -s {name}.gz data/latest'");
  expect([run.code, run.stderr]).toEqual([0, expect.stringContaining('deleted 1 input')]);
  expect(await shell('zcat < results/data/latest')).toMatchObject({ stdout: '1\n' });
  expect(await shell("corpgrid run --each data/a.csv -- sh -c 'cat {file}; rm data'")).toMatchObject({ code: 0, stdout: '1\n' });
  const lost = await shell("corpgrid run --each data/a.csv -- sh -c 'cp {file} data/copy; rm data'");
  expect([lost.code, lost.stderr]).toEqual([1, expect.stringContaining('raw/copy outside the working directory')]);
});

it('an edit behind a link of the project returns with a pattern for the link', async () => {
  const { shell } = await project(LAYOUTS['links to files of the project']);
  const run = await shell("corpgrid run --output 'data/*' --each 'data/*.csv' -- sh -c 'echo more >> {file}'; cat results/data/*");
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '1\nmore\n2\nmore\n', warnings: [] });
});

it('a pattern finds the files below a link of the project, and finds each once', async () => {
  const { shell } = await project('mkdir -p runs/a sel; touch runs/a/in.csv runs/shared.csv; ln -s ../runs/a sel/a');
  const run = (pattern: string) =>
    shell(`rm -rf results; corpgrid run --each 'sel/*/' --output '${pattern}' -- touch {file}/out.csv; find results -name '*.csv'`);
  expect([(await run('sel/*/*.csv')).stdout, (await run('**/*.csv')).stdout]).toEqual([
    'results/sel/a/out.csv\n',
    'results/runs/a/out.csv\n',
  ]);
});

it.for([
  ['mkdir .work; ln -s .work out', 'true', '*/*.csv'],
  ['mkdir .work; ln -s .work out', 'true', 'o*'],
  ['true', 'mkdir .work; ln -s .work out', '*/*.csv'],
])('a wildcard finds the files behind a link to a hidden folder of the project: %s; %s; %s', async ([layout, setUp, pattern]) => {
  const { shell } = await project(layout);
  const run = await shell(`corpgrid run --output '${pattern}' -- sh -c '${setUp}; echo 1 > out/a.csv' && cat results/out/a.csv`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '1\n', warnings: [] });
});

it('a wildcard returns a file once if it also leads there through a link', async () => {
  const { shell } = await project('true');
  const run = await shell("corpgrid run --output '*/*.csv' -- sh -c 'mkdir run1; ln -s run1 last; ln -s /tmp t; touch last/a.csv t/b'");
  expect([run.code, (await shell('find results -name "*.csv"')).stdout], run.stderr).toEqual([0, 'results/run1/a.csv\n']);
});

it.for([
  ['true', 'mkdir /tmp/w; ln -s /tmp/w out', "--output '*/*.csv'"],
  ['true', 'mkdir ~/.w; ln -s ~/.w out', "--output '*/*.csv'"],
])('an output behind the command’s link to a hidden or temporary folder is not lost: %s; %s; %s', async ([layout, setUp, flags]) => {
  const { shell } = await project(layout);
  const run = await shell(`corpgrid run ${flags} -- sh -c '${setUp}; mkdir in; touch in/b.csv; echo 1 > out/a.csv'`);
  expect(run).toMatchObject({ code: 1, stderr: expect.stringContaining('w/a.csv outside the working directory') });
});

it.for([
  ['$FAR/w', ''],
  ['$FAR/.w', ''],
  ['~/scratch', "--output '**/*.csv'"],
  ['$FAR/w', "--output 'out/*/*.csv'"],
  ['$FAR/w', '--capture'],
])('a linked folder of outputs in %s has its subfolders and earlier files with "%s"', async ([end, flags]) => {
  const { shell } = await project(`mkdir -p ${end}/sub; echo old > ${end}/sub/1.csv; ln -s ${end} out`);
  const script = 'if test -e out/sub/$0.csv; then cat out/sub/$0.csv; touch out/sub/seen.csv; else echo new > out/sub/$0.csv; fi';
  const run = await shell(`corpgrid run ${flags} --array 1-2 -- sh -c '${script}' {index}`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: 'old\n', warnings: [] });
  expect((await shell('grep -rc "" results/out | sort')).stdout).toBe('results/out/sub/2.csv:1\nresults/out/sub/seen.csv:0\n');
});

it.for(['$FAR/w', '~/.cache/w'])('a shard may write nothing into a linked folder of outputs in %s', async (end) => {
  const { shell } = await project(`mkdir -p ${end}; ln -s ${end} out; echo 5 > ../n`);
  const run = await shell("corpgrid run --array 1-2 --output 'out/*.csv' -- sh -c 'test {index} = 2 || cat ../n > out/a.csv; cat ../$0' n");
  expect([run.code, (await shell('cat results/out/a.csv')).stdout], run.stderr).toEqual([0, '5\n']);
});

const NETWORK = '--allow-host localhost';

it.for([
  ['$FAR/w', "--output 'out/sub/*'"],
  ['~/.scratch', "--output 'out/sub/*'"],
  ['runs/1', "--output 'out/sub/*'"],
  ['$FAR/w', NETWORK],
])('the first job has the link to a folder of outputs in %s with "%s"', async ([end, flags]) => {
  const { shell } = await project(`mkdir -p ${end}/sub; ln -s ${end} out; git init -q; printf 'out\\nruns\\n' > .gitignore`);
  await shell('corpgrid tenants set default --allow-host localhost:443');
  const script = 'readlink out; realpath out/..; echo 1 > out/sub/a';
  const run = await shell(`corpgrid run ${flags} -- sh -c '${script}'; cat results/out/sub/a`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: `${(await shell(script)).stdout}1\n`, warnings: [], hasTried: false });
  expect(run.stderr).not.toContain('not checked');
});

it('an empty linked folder needs one repair', async () => {
  const { shell } = await project('mkdir $FAR/w; ln -s $FAR/w out');
  const run = await shell("corpgrid run -- sh -c 'echo 1 > out/a'; cat results/out/a");
  expect([run.stdout, run.jobs.length], run.stderr).toEqual(['1\n', 2]);
});

it('what a link of the project leads to in a cache counts, and the rest of the cache does not', async () => {
  const layout = 'mkdir -p ~/.cache/hub/v1; cp -r $FAR/raw ~/.cache/hub; ln -s ../raw/a.csv ~/.cache/hub/v1; ln -s ~/.cache/hub/v1 data';
  const { shell, compared } = await project(`${layout}; echo other > ~/.cache/other`);
  const command = "corpgrid run -- sh -c 'ls data/; cat data/a.csv ~/.cache/other; true'";
  expect(await shell(command)).toMatchObject({ code: 1, stderr: expect.stringContaining('needs your consent') });
  expect(await shell(answering('y', command))).toMatchObject({ code: 0 });
  const run = await shell(command);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: 'a.csv\n1\n', warnings: [] });
  await compared('cat $(realpath $0).index; true');
});

it('--apply keeps a link to a private folder, unless the command has replaced it', async () => {
  const { shell } = await project('mkdir -m 750 private; ln -s private out');
  const apply = (script: string) => shell(`corpgrid run --apply --output 'out/*' -- sh -c '${script}'; stat -c %A out private; ls private`);
  expect(await apply('echo 1 > out/a')).toMatchObject({ code: 0, stdout: 'lrwxrwxrwx\ndrwxr-x---\na\n' });
  expect((await apply('rm out; mkdir -m 750 out; echo 2 > out/b')).stdout).toBe('drwxr-x---\ndrwxr-x---\na\n');
});

it('an output behind a link that the command has changed since is not lost', async () => {
  const { shell } = await project('mkdir $FAR/w; ln -s $FAR/w cur');
  const run = await shell("corpgrid run -- sh -c 'echo 1 > cur/x; mkdir b; ln -sfn b cur'");
  expect(run).toMatchObject({ code: 1, stderr: expect.stringContaining('w/x outside the working directory') });
});

it('--apply writes through a link to a folder of the project', async () => {
  const { shell } = await project('mkdir -p runs/1; ln -s runs/1 out');
  for (const flags of ['', "--output 'out/*.csv'", "--output '*/*.csv'"]) {
    const run = await shell(`corpgrid run --apply ${flags} -- sh -c 'echo 1 > out/a.csv' && cat runs/1/a.csv && rm out/a.csv`);
    expect(run, flags + run.stderr).toMatchObject({ code: 0, stdout: '1\n', warnings: [] });
  }
  const replacing = "corpgrid run --apply --output 'out/*.csv' -- sh -c 'rm out; mkdir out; echo 2 > out/a.csv'";
  expect((await shell(`echo 1 > out/a.csv; ${replacing} >&2 || true; cat runs/1/a.csv out/a.csv`)).stdout).toBe('1\n2\n');
});

it.for(['', '--output .'])('a cache behind a link that leaves the project is no output with "%s"', async (flags) => {
  const { shell } = await project('mkdir $FAR/t $FAR/lib; ln -s $FAR/t target; ln -s $FAR/lib lib');
  const script = 'mkdir lib/__pycache__; touch lib/__pycache__/a.pyc target/CACHEDIR.TAG target/a.o out';
  const run = await shell(`corpgrid run ${flags} -- sh -c '${script}' && ls results/out`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: 'results/out\n', warnings: [] });
});

it('an output behind two links is not lost', async () => {
  const { shell } = await project('true');
  const script = 'mkdir -p .w /tmp/w a/b; ln -s .w out; ln -s /tmp/w .w/sub; touch a/b/c.csv out/sub/d.csv';
  const run = await shell(`corpgrid run --output '*/*/*.csv' -- sh -c '${script}'`);
  expect(run).toMatchObject({ code: 1, stderr: expect.stringContaining('out/sub') });
});

it.for([
  [`printf '#!/bin/sh\\necho $API_TOKEN' > tool`, 'cat tool | sh'],
  ["echo 'URL=/a/${API_TOKEN}' > .env", 'cksum .env'],
  [`echo '{"key": "\${API_TOKEN}"}' > app.json`, 'cksum app.json'],
  ["for n in $(seq 700); do echo $n > $n.txt; done; echo '{{ API_TOKEN }}' > 99.txt", 'cksum *.txt'],
  ["mkdir $FAR/p $FAR/lib; echo 'echo $API_TOKEN' > $FAR/lib/a.sh; cd $FAR/p", 'cat ../lib/a.sh | sh'],
])('a withheld variable is noticed after %s', async ([setUp, script]) => {
  const { shell } = await project('echo $FAR > ../far');
  const run = await shell(`FAR=$(cat ../far); ${setUp}; API_TOKEN=made-up-value corpgrid run -- sh -c '${script}'`);
  expect(run, run.stderr).toMatchObject({ code: 1, miss: expect.stringContaining('needed the variable API_TOKEN') });
});

it('says that it cannot search all sources for a withheld variable', async () => {
  const { shell } = await project('for n in $(seq 301); do : > $n.sh; done');
  const run = await shell("API_TOKEN=made-up-value corpgrid run -- sh -c 'for each in *.sh; do . ./$each; done'");
  expect(run).toMatchObject({ code: 0, stderr: expect.stringContaining('not checked: shard 0 used too many source files') });
});

it('returns what a shard writes through a link in its folder, and an absolute link to it', async () => {
  const { shell } = await project('mkdir a $FAR/scratch; echo 1 > a/in; ln -s $FAR/scratch a/out');
  const run = await shell(
    "corpgrid run --each a/ -- sh -c 'cp {file}/in a/out/res; ln -s $(realpath a/out/res) last'; cat results/a/out/res results/last",
  );
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '1\n1\n', warnings: [] });
});

it('a link that the command has moved returns as a copy of its file', async () => {
  const { shell } = await project(LAYOUTS['links to files elsewhere']);
  const run = await shell("corpgrid run --each 'data/*.csv' -- sh -c 'mkdir done; mv {file} done/'; cat results/done/*");
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '1\n2\n', warnings: [] });
});

it.for(['mv {file} done/', 'ln -s $(realpath {file}) done/'])('--apply puts no copy in the place of a link after `%s`', async (script) => {
  const { shell } = await project(`${LAYOUTS['links to files elsewhere']}; mkdir done`);
  const run = await shell(`corpgrid run --apply --each 'data/*.csv' -- sh -c '${script}'`);
  expect([run.code, run.stderr]).toEqual([1, expect.stringContaining('done/a.csv was not applied: it is a symbolic link')]);
  expect(await shell('find data done -type f; cat data/*')).toMatchObject({ stdout: '1\n2\n' });
  const [key] = /[\da-f]{64}/.exec((await shell('corpgrid verify results')).stdout) ?? [];
  const verified = await shell(`corpgrid verify --grid-key ${key} results`);
  expect(verified.stdout, verified.stderr).toContain('each proves its output');
});

it('says that a link of --input was a copy', async () => {
  const { shell } = await project(LAYOUTS['a link to a folder elsewhere']);
  for (const input of ['data', 'data/a.csv']) {
    const run = await shell(`corpgrid run --input ${input} -- cat data/a.csv`);
    expect(run).toMatchObject({
      code: 0,
      stdout: '1\n',
      stderr: expect.stringContaining(`not checked: --input or --output has followed a link, so the shards had a copy of ${input}`),
    });
  }
  expect((await shell('corpgrid run -- cat data/a.csv')).stderr).not.toContain('not checked');
});

it('a link that matches outside the project leads to its file', async () => {
  const { compared } = await project('mkdir ../in; ln -s $FAR/raw/a.csv ../in/first; ln -s ../../$(basename ~)/in/first ../in/second');
  await compared('realpath $0; cat $0', '', '../in/*');
});

it('a repair sends the shared folder to which a link in each shard’s folder leads', async () => {
  const { compared } = await project('for n in $(seq 12); do mkdir -p work/$n; touch work/$n/own; ln -s $FAR/raw work/$n/shared; done');
  await compared('readlink $0/shared; cat $0/shared/a.csv', '', 'work/*/');
});

it('a retry with the present files keeps the links', async () => {
  const { shell } = await project(`${LAYOUTS['links to files elsewhere']}; echo exit 1 > step.sh`);
  const [job] = (await shell("corpgrid run --each 'data/*.csv' -- sh step.sh {file}")).jobs;
  const retry = await shell(`echo 'realpath $1' > step.sh; corpgrid retry ${job} --failed --update`);
  expect(retry, retry.stderr).toMatchObject({ code: 0, stdout: (await shell('realpath data/*')).stdout });
});

it('--each has a shard for a link among the files of --from', async () => {
  const { shell } = await capturedHome({}, grid);
  const [job] = (await shell("corpgrid run -- sh -c 'mkdir o; echo 1 > o/a.txt; ln -s a.txt o/b.txt; ln -s o p'")).jobs;
  for (const pattern of ['?/a.txt', '?/'])
    expect(await shell(`corpgrid run --from ${job} --each '${pattern}' -- sh -c 'cat {file} || cat {file}/a.txt'`)).toMatchObject({
      stdout: '1\n1\n',
    });
  expect(await shell(`corpgrid run --from ${job} --each '*/**/b.txt' -- wc -c {file}`)).toMatchObject({ stdout: '2 o/b.txt\n2 p/b.txt\n' });
  const run = await shell(`corpgrid run --from ${job} --each 'o/*.txt' -- wc -c {file}`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '2 o/a.txt\n2 o/b.txt\n' });
});

it('a pattern enters linked folders, and refuses a broken link until it is excluded', async () => {
  const { shell, compared } = await project('mkdir s1; echo 0 > s1/a.csv; ln -s $FAR/raw s2');
  await compared('realpath $0; cat $0', '', 's*/a.csv');
  const broken = await shell("mkdir s3; ln -s gone s3/a.csv; corpgrid run --each 's*/a.csv' -- cat {file}");
  expect([broken.code, broken.stderr]).toEqual([2, expect.stringContaining('s3/a.csv is a link whose target does not exist')]);
  expect(await shell("corpgrid run --exclude s3/a.csv --each 's*/a.csv' -- cat {file}")).toMatchObject({ code: 0, stdout: '0\n1\n' });
});

it('a link has its own time, and a shard’s folder keeps a broken one', async () => {
  const layout = 'mkdir a logs; touch logs/.keep; ln -s $FAR/raw/a.csv a/in; ln -s ../logs/a.log a/log; touch -h -d 2001-02-03 a/in a/log';
  const { compared } = await project(layout);
  await compared('stat -c "%F %Y" a/in a/log; stat -L -c %Y a/in; test -e $0/log || echo broken', '', 'a/');
});

it('a file behind a linked home folder arrives as a copy', async () => {
  const { shell } = await project('cp -r $FAR/raw ..; ln -s ana ../../alias; ln -s $(dirname ~)/alias/raw data');
  const run = await shell("HOME=$(dirname ~)/alias corpgrid run --each 'data/*.csv' -- cat {file}");
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '1\n2\n' });
});

it('a folder with more links than a row holds gets copies, and says so', async () => {
  const { shell } = await project(
    'mkdir few many; for n in $(seq 2000); do ln -s $FAR/raw/a.csv many/$n; done; cp -P many/?? many/??? few',
  );
  const count = (folder: string) => shell(`corpgrid run --each ${folder}/ -- sh -c 'find {file} -type l | wc -l; cat {file}/* | wc -l'`);
  const [few, many] = [await count('few'), await count('many')];
  expect([few.stdout, few.stderr.includes('not checked')]).toEqual(['990\n990\n', false]);
  expect([many.stdout, many.stderr]).toEqual(['0\n2000\n', expect.stringContaining('not checked: shard 0 had a copy of its input')]);
});

it('a link to a system program does not cost a folder its other links', async () => {
  const { shell } = await project('mkdir a; ln -s /usr/bin/perl a/tool; ln -s /dev/null a/log; ln -s $FAR/raw/a.csv a/in');
  const script = 'echo x > a/log; readlink a/in a/log; cat a/in';
  const run = await shell(`corpgrid run --each a/ -- sh -c '${script}'`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: (await shell(script)).stdout });
  expect(run.stderr).toContain('not checked: shard 0 had a copy');
});

it('--apply deletes the links of a deleted folder, and not their targets', async () => {
  const { shell } = await project(
    'mkdir a; echo 1 > a/own; ln -s $FAR/raw/a.csv a/in; ln -s $FAR/raw a/all; ln -s gone a/broken; ln -s $FAR far',
  );
  const run = await shell('corpgrid run --apply --each a/ -- rm -r {file}; ls; cat far/raw/a.csv');
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: expect.stringMatching(/(^|\n)far\n1\n$/), warnings: [] });
  expect(await shell('test -e a')).toMatchObject({ code: 1 });
});

it('--apply gives a link another target, unless its user has done so since', async () => {
  const { shell } = await project('mkdir a; echo 1 > a/own; ln -s $FAR/raw/a.csv a/in; ln -s $FAR/raw a/all');
  const [job] = (await shell("corpgrid run --each a/ -- sh -c 'ln -sfn own a/in; ln -sfn own a/all'; rm -r results")).jobs;
  const applied = await shell(`ln -sfn mine a/in; corpgrid results ${job} --apply`);
  expect([applied.code, (await shell('readlink a/all a/in')).stdout]).toEqual([1, 'own\nmine\n']);
});

it.for([
  ['--exclude data/raw/b.csv', 'data/*/*.csv'],
  ["--exclude 'b.*'", 'data/*/*.csv'],
  ["--capture --exclude 'b.*'", 'data/*/*.csv'],
  ["--each 'data/*/a.csv' --exclude 'b.*'", '{file} data/*/b.csv'],
  ['--exclude $(realpath data/raw/b.csv)', '$(realpath data)/*/*.csv'],
])('a repair sends nothing that `%s` hides behind links', async ([flags, files]) => {
  const { shell } = await project('mkdir $FAR/top; ln -s ../raw $FAR/top/raw; ln -s $FAR/top data');
  const command = `corpgrid run ${flags} -- sh -c 'cat ${files}; true'`;
  for (const run of [await shell(command), await shell(command)]) expect(run, run.stderr).toMatchObject({ code: 0, stdout: '1\n' });
});

it.for(['gzip -n {file}', 'sed -i s/^/0/ {file}'])('--apply makes the changes of `%s` behind a link of the project', async (script) => {
  const { shell } = await project('cp -r $FAR/raw .; ln -s raw data; cp -a . ../control');
  const run = await shell(`corpgrid run --apply --each 'data/*.csv' -- ${script}`);
  expect(run, run.stderr).toMatchObject({ code: 0, warnings: [] });
  const local = `cd ../control; for file in data/*.csv; do ${script.replace('{file}', '$file')}; done`;
  expect(await shell(`(${local}); diff -r raw ../control/raw; test -L data`)).toMatchObject({ code: 0, stdout: '' });
});

it('--apply changes nothing behind a link that leaves the project', async () => {
  const { shell } = await project(LAYOUTS['a link to a folder elsewhere']);
  const [job] = (await shell("corpgrid run --each 'data/*.csv' -- gzip {file}; rm -r results")).jobs;
  const applied = await shell(`corpgrid results ${job} --apply`);
  expect([applied.code, applied.stderr]).toEqual([1, expect.stringContaining('behind a symbolic link')]);
  expect(await shell('ls -d data* data/*.csv*')).toMatchObject({ stdout: expect.stringMatching(/^data\n(data\/.\.csv(\.index)?\n){4}$/) });
});

it('a large file and a large project keep the links', async () => {
  const large = 'truncate -s 20M $FAR/raw/a.csv table.bin; ln -s $FAR/raw data';
  const { shell, compared } = await project(large);
  await compared('realpath $0; cksum $0 | tee $0.sum');
  expect(await shell('ls results/data')).toMatchObject({ stdout: 'a.csv.sum\nb.csv.sum\n' });
});

it('--cache does not reuse the result of a link that has another target', async () => {
  const { shell, compared } = await project('cp -r $FAR/raw ../one; cp -r $FAR/raw ../two; ln -s ../one data');
  await compared('realpath $0', '--cache');
  await shell('ln -sfn ../two data');
  await compared('realpath $0', '--cache');
});

it('the agent follows no link that a command has put in place of a target', async () => {
  const { shell } = await project('ln -s $FAR/raw data; mkdir $FAR/raw-of-agent; echo 1 > $FAR/raw-of-agent/private');
  const run = await shell(
    "corpgrid run --each data/a.csv -- sh -c 'cat {file}; raw=$(realpath data); mv $raw /tmp/old; ln -s $raw-of-agent $raw' || true",
  );
  expect([run.stdout, (await shell('find . -name private')).stdout]).toEqual(['1\n', '']);
});

describe('at a terminal', () => {
  const WITH_TERMINAL = 'import pty, subprocess, sys; sys.exit(subprocess.call(sys.argv[1:], stdin=pty.openpty()[1]))';
  const typed = (command: string): string => `python3 -c '${WITH_TERMINAL}' ${command}`;

  it('a command that chooses its input by the terminal gives the local result', async () => {
    const { shell } = await capturedHome({}, grid);
    await shell('git init -q; git -c user.name=A -c user.email=a@example.com commit -q --allow-empty -m first');
    const run = await shell(typed('corpgrid run -- git shortlog -s'));
    expect(run, run.stderr).toMatchObject({ stdout: '     1\tA\n', warnings: [] });
  });

  it.for([`node -e 'process.stdin.resume()'`, `sh -c 'until read answer; do :; done'`])(
    '`%s` fails, because only input can end it',
    async (command) => {
      const { shell } = await capturedHome({}, grid);
      expect(await shell(typed(`corpgrid run -- ${command}`))).toMatchObject({ code: 1, miss: expect.stringContaining('your terminal') });
    },
  );

  it('tput has a type, and a program with a terminal of its own keeps that', async () => {
    const { shell } = await capturedHome({ 'project/own.sh': 'set -e; tput cols; script -qec "echo inner > /dev/tty" /dev/null' }, grid);
    const run = await shell(`TERM=alacritty ${typed('corpgrid run -- sh own.sh')}`);
    expect(run, run.stderr).toMatchObject({ code: 0, stdout: '80\ninner\r\n', warnings: [] });
  });

  it('a question on /dev/tty beside piped input fails', async () => {
    const { shell } = await capturedHome({ 'project/ask.sh': 'while read row; do read answer < /dev/tty; echo $row $answer; done' }, grid);
    const run = await shell(typed("setsid -cw sh -c 'seq 2 | corpgrid run -- sh ask.sh'"));
    expect([run.code, run.miss]).toEqual([1, expect.stringContaining('asks on /dev/tty')]);
  });

  it('a command that listens while it pauses gives its result', async () => {
    const { shell } = await capturedHome({}, grid);
    const run = await shell(typed(`corpgrid run -- node -e 'process.stdin.resume(); setTimeout(process.exit, 25_000)'`));
    expect(run, run.stderr).toMatchObject({ code: 0, warnings: [] });
  });

  it.for([`bash -c 'until read -t 1 answer; do :; done'`, `node -e 'setInterval(() => {}, 100).unref(); process.stdin.resume()'`])(
    'the user learns why `%s` does not end',
    async (command) => {
      const { shell } = await capturedHome({}, grid);
      const cancels =
        'while read first job rest; do case $first in job) id=$(echo $job | cut -c -36) ;; shard) echo $rest; corpgrid cancel $id ;; esac; done';
      const { stdout } = await shell(`${typed(`corpgrid run -- ${command}`)} 2>&1 | ${cancels}`);
      expect(stdout).toContain('is idle and listens to its terminal');
    },
  );

  it('a command that waits for an answer fails, and the advice gives the result', async () => {
    const { shell } = await capturedHome({ 'project/ask.sh': 'read scale; echo ${scale:-1}' }, grid);
    const run = await shell(typed('corpgrid run --array 1-2 -- sh ask.sh'));
    expect([run.code, run.miss]).toEqual([1, expect.stringMatching(/waited for input from your terminal.*--stdin/)]);
    expect(await shell('echo 5 | corpgrid run --stdin --array 1-2 -- sh ask.sh')).toMatchObject({ code: 0, stdout: '5\n5\n' });
  });
});
