import { spawnSync } from 'node:child_process';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { answering, capturedHome } from '#tests/support/captured-home.ts';
import type { TreeFiles } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

/** What the repair of a job without `--capture` sends, asks and remembers. */

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await untilPresent(grid, [(await grid.startAgent('desk', { slots: 2 })).device]);
});
afterAll(() => grid.end());

const home = (files: TreeFiles) => capturedHome(files, grid);
const isStored = (text: string): boolean => spawnSync('grep', ['-rqF', text, grid.folder]).status === 0;
const SHARE = 'echo $((100 * $(cat $1) / ($(cat data/*.csv | tr "\\n" +) 0)))';
const DATA = { 'project/data/a.csv': '1\n', 'project/data/b.csv': '3\n', 'project/data/c.csv': '6\n', 'project/share.sh': SHARE };

it.for(['', '--clean', '--cache'])('shards that read each other’s files are repaired once, and the next run at once: %s', async (flag) => {
  const { shell } = await home(DATA);
  const run = (variable: string) => shell(`${variable} corpgrid run ${flag} --each 'data/*.csv' -- sh share.sh {file}`);
  const first = await run('');
  expect(first, first.stderr).toMatchObject({ code: 0, stdout: '10\n30\n60\n', warnings: [], trials: 1, jobs: { length: 2 } });
  const second = await run(flag === '--cache' ? '' : 'OTHER=/a/b');
  expect(second, second.stderr).toMatchObject({ code: 0, stdout: first.stdout, warnings: [], trials: 0, jobs: { length: 1 } });
  expect((await grid.client.job(second.jobs[0])).reused).toBe(flag === '--cache' ? 3 : undefined);
});

const TOKEN = `API_TOKEN=ghp_${'aB3'.repeat(12)}\n`;

it('keeps the results of other shards verifiable, and forgets what is gone', async () => {
  const { shell } = await home({ 'lib/1': 'one\n', 'project/go.sh': 'cat ~/lib/$1 2>/dev/null || echo none' });
  const run = await shell('corpgrid run --array 0-1 -- sh go.sh {index}');
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: 'none\none\n', stderr: expect.stringContaining('1 result inherited') });
  expect(await shell(`corpgrid results ${run.jobs[0]} --out ~/got; corpgrid verify ~/got --grid-key ${grid.gridKey}`)).toMatchObject({
    code: 0,
  });
  expect(await shell('corpgrid run -- sh go.sh 1')).toMatchObject({ code: 0, stdout: 'one\n', trials: 0 });
  expect(await shell('rm -r ~/lib; corpgrid run -- sh go.sh 1')).toMatchObject({ code: 0, stdout: 'none\n', warnings: [], trials: 0 });
});

it('repairs a long job once, although only one shard has run and each reads another file', async () => {
  const files = Object.fromEntries([0, 1, 2, 3].map((n) => [`reads/${n}`, `${n}\n`]));
  const { shell } = await home({ ...files, 'project/go.sh': 'cat ~/reads/$1 || sleep 600; [ ! -e /etc/hostname ] || sleep 600' });
  const run = await shell('corpgrid run --max-parallel 1 --array 0-3 -- sh go.sh {index}');
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '0\n1\n2\n3\n', trials: 2, jobs: { length: 2 } });
});

it.for(['mv {file} done/', 'cp -r {file} done/; rm -r {file}'])(
  '`%s` with --apply does not lack the shard’s own folder',
  async (script) => {
    const { shell } = await home({ 'project/w/a/x': '1', 'project/w/b/x': '2', 'project/done/.keep': '' });
    const run = await shell(`corpgrid run --apply --each 'w/*/' -- sh -c '${script}'`);
    expect(run, run.stderr).toMatchObject({ code: 0, trials: 0, warnings: [] });
    expect(await shell('ls w; cat done/*/x')).toMatchObject({ stdout: '12' });
  },
);

it('a command may look at a secret without reading it', async () => {
  const { shell } = await home({ 'project/.gitignore': '.env', 'project/.env': 'DB_PASSWORD=made-up-hunter2\n' });
  const looks = `stat -c "%s %Y %F %a" .env; test -s .env -a -r .env && perl -le "print -s q(.env)"; find . -name .env -size +0`;
  const run = await shell(`chmod 640 .env; corpgrid run -- sh -c '${looks}'`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: (await shell(looks)).stdout, warnings: [], trials: 0 });
  for (const reads of ['test -s .env && . ./.env', 'tar cf all.tar .env', 'chmod 600 .env', 'mv .env other'])
    expect(await shell(`corpgrid run -- sh -c '${reads}; true'`), reads).toMatchObject({
      code: 1,
      miss: expect.stringContaining('withheld'),
    });
});

it('an empty folder beside the project counts', async () => {
  const { shell } = await home({ 'project/a.txt': 'a' });
  const copy = await shell("mkdir ../out ../lock; corpgrid run -- sh -c 'cp a.txt ../out/; echo done'");
  expect([copy.code, copy.stderr]).toEqual([1, expect.stringContaining('out/a.txt outside the working directory')]);
  expect(await shell("corpgrid run -- sh -c 'mkdir ../lock || echo busy'")).toMatchObject({ code: 0, stdout: 'busy\n' });
});

it.for([
  ['mv {file} /tmp/', true],
  ['mv {file} /dev/shm/', true],
  ['mkdir -p ~/.archive; gzip -c {file} | (cd ~/.archive; cat > old.gz); : > {file}', true],
  ['mkdir -p ~/.cache/tool; base64 {file} > ~/.cache/tool/x; rm {file}', true],
  ['mv {file} /tmp/; mkdir {file}', true],
  ['mkdir -p ~/.cache/matplotlib; echo fonts > ~/.cache/matplotlib/fontlist-v390.json; gzip {file}', false],
  ['python3 -m json.tool --help > /dev/null; gzip {file}', false],
] as const)('--apply after `%s` loses no input', async ([script, isKept]) => {
  const { shell } = await home({ 'project/a.txt': 'precious' });
  const run = await shell(`corpgrid run --apply --each a.txt -- sh -c '${script}'`);
  expect([run.code, run.stderr.includes('former files are kept')], run.stderr).toEqual([0, isKept]);
  expect(await shell(isKept ? 'cat .corpgrid-replaced-by-apply/*/a.txt' : 'ls -A; zcat a.txt.gz')).toMatchObject({
    stdout: isKept ? 'precious' : 'a.txt.gz\nprecious',
  });
});

it('--apply keeps the former files of a job that was not watched, and no later job has them', async () => {
  const { shell } = await home({ 'project/a.txt': 'precious' });
  await shell('corpgrid run --watch off --apply -- gzip a.txt < /dev/null');
  const run = await shell(
    'cat .corpgrid-replaced-by-apply/*/a.txt; corpgrid run -- find . -type f; corpgrid run --capture -- find . -type f',
  );
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: 'precious./a.txt.gz\n./a.txt.gz\n' });
});

it('--apply says that it has not moved a file outside the project', async () => {
  const { shell } = await home({ 'data/z': '1' });
  const run = await shell("corpgrid run --apply -- sh -c 'mkdir ../.old; mv ../data/z ../.old/'");
  expect([run.code, run.stderr]).toEqual([1, expect.stringMatching(/data\/z was not applied.*outside the project/)]);
});

it('--apply keeps no file behind a link', async () => {
  const { shell } = await home({ 'project/a.txt': 'precious', 'other/.gitignore': 'mine' });
  const run = await shell('ln -s ../other .corpgrid-replaced-by-apply; corpgrid run --apply -- mv a.txt /tmp/');
  expect([run.code === 0, (await shell('cat a.txt; ls -A ../other; cat ../other/.gitignore')).stdout]).toEqual([
    false,
    'precious.gitignore\nmine',
  ]);
});

it('a retry after --apply does not compare the applied shards again', async () => {
  const { shell } = await home({ 'project/d/a/x': '1', 'project/d/b/x': '2', 'project/s.sh': 'test $1 = d/a && mv $1 $1.done' });
  const [job] = (await shell("corpgrid run --each 'd/*/' --apply -- sh s.sh {file}")).jobs.slice(-1);
  const retry = await shell(`echo 'mv $1 $1.done' > s.sh; corpgrid retry ${job} --failed --update && find d -type f | sort`);
  expect(retry, retry.stderr).toMatchObject({ code: 0, stdout: 'd/a.done/x\nd/b.done/x\n' });
});

it('a work tree does not send the history of its excluded file, and an ordinary history needs no consent', async () => {
  const files = { 'main/data/a.db': '1', 'main/.env.example': 'API_KEY=changeme', 'main/token.py': '', 'main/.env': 'RATE=5' };
  const { shell } = await home(files);
  const commit = 'git -c user.name=A -c user.email=a@example.com commit -qm';
  await shell(
    `cd ../main; git init -q; git add .; ${commit} a; git rm -q token.py .env; ${commit} b; git tag v1; git worktree add -q ../tree`,
  );
  const run = (folder: string, words: string) => shell(`cd ../${folder}; corpgrid run ${words}`);
  expect(await run('main', '--exclude data -- git log -1 --format=%s')).toMatchObject({ code: 0, stdout: 'b\n' });
  await shell('git -C ../main gc -q');
  expect(await run('tree', '--capture --exclude data/a.db -- git log -1')).toMatchObject({
    stdout: '',
    stderr: expect.stringContaining('which has data/a.db'),
  });
  const plain = await run('main', '-- git describe --tags --dirty');
  expect(plain, plain.stderr).toMatchObject({ code: 0, stdout: 'v1\n' });
});

it.for(['', '--capture'])('git finds the repository above the project with "%s"', async (flags) => {
  const { shell } = await home({ 'repo/p/a': '', 'repo/.gitignore': 'results' });
  await shell('cd ../repo; git init -q; git add .; git -c user.name=A -c user.email=a@example.com commit -qm a; git tag v1');
  const run = await shell(`cd ../repo/p; corpgrid run ${flags} -- sh -c 'git describe --tags --dirty || echo unknown'`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: 'v1\n' });
});

it('the advice for a history above the project needs no terminal', async () => {
  const { shell } = await home({ 'repo/p/a': '', 'repo/.env': TOKEN });
  await shell('cd ../repo; git init -q; git add .; git -c user.name=A -c user.email=a@example.com commit -qm a; git gc -q');
  const run = (flags = '') => shell(`cd ../repo/p; corpgrid run ${flags} -- git log -1 --format=%s`);
  const advised = await run(/; add (--capture --input \S+), or/.exec((await run()).stderr)?.[1]);
  expect(advised, advised.stderr).toMatchObject({ code: 0, stdout: 'a\n' });
});

it('asks for a hidden folder by its own name', async () => {
  const { shell } = await home({ 'a/b/.notes/n': '1' });
  expect(await shell('corpgrid run -- cat ../a/b/.notes/n')).toMatchObject({
    code: 1,
    miss: expect.stringContaining('sending ~/a/b/.notes/ needs'),
  });
});

it('a listing of an outer folder has the attributes of a secret, and the advice sends it', async () => {
  const { shell } = await home({ 'lib/deploy': `-----BEGIN OPENSSH PRIVATE KEY-----\n${'madeUp'.repeat(11)}\n`, 'lib/m.py': '' });
  const script = `python3 -c 'import pkgutil; print([m.name for m in pkgutil.iter_modules(["../lib"])])'`;
  const listing = await shell(`corpgrid run -- ${script}`);
  expect(listing, listing.stderr).toMatchObject({ code: 0, stdout: "['m']\n", warnings: [] });
  const [, advice] = (await shell('corpgrid run -- wc -l ../lib/deploy')).miss.split('. Add ');
  expect(await shell(`corpgrid run ${advice} -- wc -l ../lib/deploy`)).toMatchObject({ code: 0, stdout: '2 ../lib/deploy\n' });
});

it('uv gets the times by which it knows an installed project, until a file changes', async () => {
  const { shell } = await home({ 'project/pyproject.toml': '[project]', 'project/src/a.py': '' });
  const record = '.venv/lib/site-packages/a.dist-info/uv_cache.json';
  const times = './uv -c %.9Z pyproject.toml; ./uv -c %.9W src';
  await shell(`cp /usr/bin/stat uv; mkdir -p $(dirname ${record}); (${times}) > ${record}`);
  await shell('mkdir data; cd data; seq 2100 | xargs touch -d 2020-01-01; touch ../.venv/lib/*/*/uv_cache.json');
  const script = `cat data/*; (${times}) | cmp - ${record} && echo same && echo >> pyproject.toml && (${times}) | cmp -s - ${record}; echo $?`;
  const run = await shell(`corpgrid run -- sh -c '${script}'`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: 'same\n1\n', warnings: [] });
});

it.for(['cat ../conf/a.env', 'cat conf/*', 'cat chain.env'])(
  '`%s` does not succeed without a secret in a visible folder',
  async (script) => {
    const { shell } = await home({ 'conf/a.env': TOKEN, 'conf/b.env': 'B=1', n: '1' });
    await shell('ln -s ../conf conf; ln -s a.env ../conf/now; ln -s ../conf/now chain.env');
    const run = await shell(`corpgrid run -- sh -c 'cat ../n; ${script}; true'`);
    expect(run, run.stderr).toMatchObject({ code: 1, miss: expect.stringContaining('looks secret') });
  },
);

it.for([
  ['--input ../data/a.csv', 'cat ../data/*.csv', '12', 2],
  ['--input ../data', 'cat ../data/*.csv ../data/sub/*', '123', 1],
  ['--input ../data/sub', 'ls ../data', 'a.csv\nb.csv\nsub\n', 2],
  ["--each '../data/a*.csv' --input ../data", 'cat {file} {dir}/*.csv', '112', 1],
] as const)('`%s` gives `%s` the local listing', async ([flags, script, stdout, jobs]) => {
  const { shell } = await home({ 'data/a.csv': '1', 'data/b.csv': '2', 'data/sub/c': '3' });
  const run = await shell(`corpgrid run ${flags} -- sh -c '${script}'`);
  expect([run.code, run.stdout, run.jobs.length], run.stderr).toEqual([0, stdout, jobs]);
});

it('an input may be a file that an earlier repair has sent', async () => {
  const { shell } = await home({ 'data/a': '1', 'project/s.sh': 'cat ../data/a' });
  const run = await shell('corpgrid run -- sh s.sh; corpgrid run --input ../data/a -- sh s.sh');
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '11' });
});

it('keeps equal times equal for a shard’s own file and a shared one', async () => {
  const { shell } = await home({});
  await shell('touch -d @1800000000.123456950 a.txt a.gz');
  const run = await shell("corpgrid run --each a.txt -- sh -c 'stat -c %.9Y {file} a.gz | uniq | wc -l'");
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '1\n' });
});

it('gives no file a later time than it has', async () => {
  const { shell } = await home({});
  const fractions = ['000000000', '123455020', '123456300', '123456700', '123456950', '999999950'];
  for (const each of fractions) await shell(`touch -d @1800000000.${each} f${each}`);
  const times = (await shell('corpgrid run -- sh -c "stat -c %.9Y f*"')).stdout.trim().split('\n');
  const earlier = times.map((time, n) => Number(fractions[n]) - Number(time.replace('1800000000.', '')));
  expect(
    earlier.map((ns) => ns >= 0 && ns < 2000),
    times.join(),
  ).toEqual(fractions.map(() => true));
});

it('the advice for hidden files completes a move', async () => {
  const { shell } = await home({ 'project/d/a/x': '1', 'project/d/a/.meta': '2', 'project/d/b/x': '3' });
  const [job] = (await shell("corpgrid run --each 'd/*/' --apply -- mv {file} {file}.done")).jobs.slice(-1);
  const applied = await shell(`corpgrid results ${job} --apply --hidden > /dev/null && find d -type f | sort`);
  expect(applied, applied.stderr).toMatchObject({ code: 0, stdout: 'd/a.done/.meta\nd/a.done/x\nd/b.done/x\n' });
});

it.for([
  ['echo 1 > patients.db', '--exclude patients.db', 'patients.db'],
  [`echo ${TOKEN.trim()} > settings.py`, '', 'settings.py'],
  [`echo ${TOKEN.trim()} > config.py; git add .; git commit -qm key; echo > config.py`, '', 'config.py'],
  [`(echo ${TOKEN.trim()}; seq 900000) > dump.sql; git add .; git commit -qm dump; rm dump.sql`, '', 'dump.sql'],
  [`echo ${TOKEN.trim()} > key; git add key; git rm -qf key`, '', 'object'],
  [`mkdir .deploy; echo ${TOKEN.trim()} > .deploy/vars.sh`, '', '.deploy/vars.sh'],
  [
    `git add .; git commit -qm a; echo ${TOKEN.trim()} > .env.local; git add .; git commit -qm b; git reset -q --hard HEAD~; : > b`,
    '',
    '.env.local',
  ],
])('a repair does not send git’s history unasked after `%s`', async ([change, flags, name]) => {
  const { shell } = await home({ 'project/a.txt': '' });
  const author = 'export GIT_{AUTHOR,COMMITTER}_NAME=A GIT_{AUTHOR,COMMITTER}_EMAIL=a@example.com';
  await shell(`bash -c '${author}; git init -q; ${change}; git add .; git commit -qm last; git repack -qadk'`);
  const run = (more: string) => shell(`corpgrid run ${flags} ${more} -- git log -1 --format=%s`);
  expect(await run('')).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(`history, which has ${name}[ 0-9a-f]*; add --input .git, or`),
  });
  expect(await run('--input .git')).toMatchObject({ code: 0, stdout: 'last\n' });
});

it.for([
  ['ln -s ../.env .env', '.env'],
  ['ln -s ../conf conf', 'conf/.env'],
])('a repair hides no secret behind `%s`, and keeps it as an input', async ([link, name]) => {
  const { shell } = await home({ '.env': `${TOKEN}RATE=5`, 'conf/.env': `${TOKEN}RATE=5`, n: '10' });
  await shell(`${link}; echo 'test -f ${name} && . ./${name}; echo $(( $(cat ../n) * \${RATE:-1} ))' > s.sh`);
  for (const run of [await shell('corpgrid run -- sh s.sh'), await shell('corpgrid run -- sh s.sh')])
    expect(run, run.stderr).toMatchObject({ code: 1, miss: expect.stringContaining(`--input ${name}`) });
  const run = await shell(`corpgrid run --input ${name} -- sh s.sh`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '50\n' });
});

it.for([
  ['ln -s ../ext/e.txt in', 'in'],
  ['ln -s e.txt ../ext/latest; ln -s ../ext in', 'in/latest'],
])('a repair keeps the input of `%s`', async ([links, name]) => {
  const { shell } = await home({ 'ext/e.txt': 'e', other: 'o' });
  const run = await shell(`${links}; corpgrid run --input in -- cat ${name} ../other`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: 'eo', warnings: [] });
});

it.for(['in/*.out', '**/*.out'])('loses no output of %s below a link of the project in a repair', async (pattern) => {
  const { shell } = await home({ 'ext/e.txt': 'e', other: 'o' });
  const run = (flags: string) =>
    shell(
      `ln -sfn ../ext in; corpgrid run ${flags} --output '${pattern}' --output r.out -- sh -c 'cat in/e.txt ../other | tee in/a.out > r.out'`,
    );
  for (const flags of ['', '--input in']) {
    const repaired = await run(flags);
    expect([repaired.code, (await shell('cat results/in/a.out; rm -r results')).stdout], repaired.stderr).toEqual([0, 'eo']);
  }
});

it.for(["--each 'd/*' --exclude private", "--input d/l --exclude '**/private/**'", "--each '../private/sub/*' --exclude private"])(
  'refuses `%s`, whose input is excluded by name',
  async (flags) => {
    const { shell } = await home({ 'private/sub/f': 'secret' });
    const run = await shell(`mkdir d; ln -s ../../private/sub/f d/l; corpgrid run ${flags} -- true`);
    expect(run).toMatchObject({ code: 2, stderr: expect.stringContaining('private/sub/f, which is excluded') });
  },
);

it('--watch off does not drop piped input', async () => {
  const { shell } = await home({});
  const run = (more: string) => shell(`seq 3 | corpgrid run --watch off ${more} -- wc -l`);
  expect(await run('')).toMatchObject({ code: 2, stdout: '', stderr: expect.stringContaining('or else --stdin') });
  const fromNode = `node -p "child_process.spawnSync('corpgrid', 'run --watch off -- wc -l'.split(' '), { input: 'a' }).status"`;
  expect(await shell(fromNode)).toMatchObject({ stdout: '1\n' });
  expect(await run('--stdin')).toMatchObject({ code: 0, stdout: '3\n' });
  expect(await run('< /dev/null')).toMatchObject({ code: 0, stdout: '0\n' });
});

it('an edit outside the project counts although it keeps the time', async () => {
  const { shell } = await home({ 'lib/a': 'text' });
  const run = await shell("corpgrid run -- sh -c 'cp -p ../lib/a /tmp/a; echo more >> ../lib/a; touch -r /tmp/a ../lib/a; rm /tmp/a'");
  expect([run.code, run.stderr]).toEqual([1, expect.stringContaining('lib/a outside the working directory')]);
  const link = await shell("corpgrid run -- sh -c 'cat ../lib/a; ln -s a ../lib/latest'");
  expect([link.code, link.stderr]).toEqual([1, expect.stringContaining('lib/latest outside the working directory')]);
});

it('a name that excludes a folder outside the project too is no silent miss', async () => {
  const { shell } = await home({ 'data/ref': 'ref', 'project/data/large': '' });
  const run = (flags: string) => shell(`corpgrid run ${flags} -- sh -c 'cat ../data/*; true'`);
  expect(await run('--exclude data')).toMatchObject({ code: 1, stdout: '', miss: expect.stringContaining('start the pattern with /') });
  expect(await run('--exclude data ../data')).toMatchObject({ code: 0, stdout: '' });
  expect(await run('--exclude /data')).toMatchObject({ code: 0, stdout: 'ref' });
});

it('expands a quoted ~ in --exclude', async () => {
  const { shell } = await home({ 'store/a.txt': 'open', 'store/b.db': 'private' });
  expect(await shell("corpgrid run --exclude '~/store/*.db' -- sh -c 'cat ~/store/*'")).toMatchObject({ code: 0, stdout: 'open' });
});

it('needs two trials for an ignored folder of each sample', async () => {
  const files = Object.fromEntries(Array.from({ length: 12 }, (_, n) => [`project/data/s${n}/${n}.fq`, `${n}\n`]));
  const { shell } = await home({ ...files, 'project/.gitignore': 'data' });
  const run = await shell('corpgrid run --array 0-11 -- cat data/s{index}/{index}.fq');
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: Object.values(files).join(''), trials: 2 });
});

it('sends a program of the home folder that make has not found', async () => {
  const { shell } = await home({ 'bin/housecalc': '#!/bin/sh\necho 42', 'project/Makefile': 'all:\n\t@housecalc\n' });
  const run = await shell('PATH=$PATH:~/bin corpgrid run -- make');
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '42\n', warnings: [] });
});

it('needs no repair for a program that creates its empty folder of settings, but for one that finds something there', async () => {
  const { shell } = await home({ '.config/plotter': null, '.config/other/rc': '', '.local/share/tool/rc': '1\n' });
  const run = (folder: string) => shell(`corpgrid run -- sh -c 'mkdir -p ~/${folder}; cat ~/${folder}/rc; true'`);
  for (const folder of ['.config/plotter', '.config/new', '.local/share/new'])
    expect(await run(folder)).toMatchObject({ code: 0, trials: 0, warnings: [] });
  expect(await run('.local/share/tool')).toMatchObject({ code: 1, miss: expect.stringContaining('needs your consent') });
  expect(await shell("corpgrid run -- sh -c 'mkdir -p ~/.config; ls ~/.config'")).toMatchObject({ code: 1 });
});

it('fails for a withheld variable that a script beside the project reads', async () => {
  const { shell } = await home({ 'lib/common.sh': 'echo ${#API_KEY}', 'project/go.sh': '. ../lib/common.sh' });
  expect(await shell('API_KEY=example corpgrid run -- sh go.sh')).toMatchObject({
    code: 1,
    miss: expect.stringContaining('--env API_KEY'),
  });
});

it('reuses no result of a job that was not watched', async () => {
  const { shell } = await home({ 'project/.rate': '5\n', 'project/go.sh': 'cat .ra?e || echo 1' });
  expect(await shell('corpgrid run --watch off --cache -- sh go.sh; corpgrid run --cache -- sh go.sh')).toMatchObject({ stdout: '1\n5\n' });
});

it('sends what a program needs without its cache', async () => {
  const script = 'cat ${XDG_CACHE_HOME:-$HOME/.cache}/tool/table 2>/dev/null || cat ~/tool/source';
  const { shell } = await home({ '.cache/tool/table': '1\n', 'tool/source': '1\n', 'project/go.sh': script });
  expect(await shell('corpgrid run -- sh go.sh')).toMatchObject({ code: 0, stdout: '1\n', trials: 1 });
});

it('fails the results of a schedule that lacks an ignored folder, until a repair has found it', async () => {
  const job = 'version: 1\nname: count\nrun: cat ref/* | wc -l\n';
  const { shell } = await home({ 'project/.gitignore': 'ref', 'project/ref/a': 'a\n', 'project/job.yaml': job });
  const scheduled = () =>
    shell(
      "corpgrid schedules create nightly job.yaml --cron '0 2 29 2 *' --replace >&2; corpgrid schedules run nightly >&2; corpgrid results count",
    );
  expect(await scheduled()).toMatchObject({ code: 1, miss: expect.stringContaining('--input ref') });
  expect(await shell('corpgrid submit job.yaml')).toMatchObject({ code: 0, stdout: '1\n' });
  expect(await scheduled()).toMatchObject({ code: 0, stdout: '1\n' });
});

it('lets a cached step list the files of its source', async () => {
  const steps = ['a: { run: echo 1 > a.part, cache: true }', 'b: { run: cat *.part, from: a, cache: true }'];
  const { shell } = await home({ 'project/.gitignore': '', 'project/job.yaml': `version: 1\njobs:\n  ${steps.join('\n  ')}\n` });
  const run = await shell('corpgrid submit job.yaml');
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: expect.stringMatching(/^1$/m), warnings: [] });
});

it('lists a link that leaves the project as a link, and takes a repair for its job in --from', async () => {
  const { shell } = await home({ 'store/big': '', 'project/own': '', 'project/big': '-> ../store/big' });
  const run = await shell("corpgrid run --out ~/got -- sh -c 'find . -type f > ../.list; cp ../.list list; cat list bi*'");
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: './own\n', trials: 1 });
  expect(await shell(`corpgrid run --no-workdir --from ${run.jobs[0]} -- cat list`)).toMatchObject({ code: 0, stdout: './own\n' });
});

it('sends a locale that only the command names', async () => {
  const { shell } = await home({ locales: null, 'project/go.sh': 'LC_ALL=xx_XX.UTF-8 locale charmap' });
  const unshare = process.getuid?.() === 0 ? 'unshare -m' : 'unshare -cm --keep-caps';
  const mount = 'cp -r /usr/lib/locale/C.utf8 ~/locales/xx_XX.utf8; mount --bind ~/locales /usr/lib/locale';
  const run = await shell(`${unshare} sh -ec '${mount}; corpgrid run -- sh go.sh'`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: 'UTF-8\n', trials: 1 });
});

it('sends no cache, secret or excluded file that the trial has read', async () => {
  const canary = `CANARY${'q5'.repeat(20)}`;
  const { shell } = await home({
    '.cache/tool/state': canary,
    '.netrc': `password ${canary}`,
    'project/.gitignore': 'data',
    'project/data/a': '1\n',
    'project/data/private': canary,
  });
  const run = await shell("corpgrid run --exclude private -- sh -c 'cat ~/.cache/tool/state ~/.netrc >/dev/null 2>&1; cat da*/*; true'");
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '1\n', warnings: [], trials: 1 });
  expect(isStored(canary)).toBe(false);
});

it('asks once for a hidden file of the home folder, and otherwise fails', async () => {
  const canary = `CANARY${'r6'.repeat(20)}`;
  const { shell } = await home({ '.config/tool/settings': canary });
  const command = (verb: string) => `corpgrid run -- sh -c '${verb} ~/.config/tool/settings; true'`;
  expect(await shell(command('cat'))).toMatchObject({ code: 1, stderr: expect.stringContaining('~/.config/tool/ needs your consent') });
  expect(await shell(answering('n', command('cat')))).toMatchObject({ code: 1, stdout: expect.stringContaining('you have declined') });
  expect(isStored(canary)).toBe(false);
  expect(await shell(answering('y', command('cat')))).toMatchObject({ code: 0, stdout: expect.stringContaining(canary) });
  expect(await shell(command('head'))).toMatchObject({ code: 0, stdout: expect.stringContaining(canary) });
});

it('asks on the terminal while its input is a pipe', async () => {
  const { shell } = await home({ '.settings': 'mine\n' });
  const run = await shell(answering('y', "echo x | corpgrid run -- sh -c 'cat ~/.settings'"));
  expect(run, run.stdout).toMatchObject({ code: 0, stdout: expect.stringContaining('mine') });
});

it('without a trial, sends what a machine reports only after a question', async () => {
  const canary = `CANARY${'s7'.repeat(20)}`;
  const { shell } = await home({ 'notes/diary': canary, 'project/go.sh': 'cat ~/notes/diary; true' });
  const [source] = (await shell("corpgrid run --out ~/got -- sh -c 'echo > made'")).jobs;
  const command = `corpgrid run --from ${source} -- sh go.sh`;
  expect(await shell(command)).toMatchObject({ code: 1, trials: 0, stderr: expect.stringContaining('nobody could be asked') });
  expect(isStored(canary)).toBe(false);
  const agreed = await shell(answering('y', command));
  expect(agreed, agreed.stdout).toMatchObject({ code: 0, stdout: expect.stringMatching(/Send ~\/notes\/diary\?[^]*CANARY/) });
});

it('sends no unused file of the Downloads folder, although each shard reads another one', async () => {
  const canary = `CANARY${'t8'.repeat(20)}`;
  const files = Object.fromEntries(Array.from({ length: 12 }, (_, n) => [`Downloads/f${n}`, `${n}\n`]));
  const { shell } = await home({ ...files, 'Downloads/payslip': canary });
  const run = await shell(`cd ~/Downloads; ${answering('y', 'corpgrid run --array 0-11 -- cat f{index}')}`);
  expect(run, run.stdout).toMatchObject({ code: 0, stdout: expect.stringMatching(/done: 12 of 12 shards/) });
  expect(isStored(canary)).toBe(false);
});

it('becomes a whole capture if the machine lacks a program of the system', async () => {
  const { shell } = await home({ 'usr/house-calc': '#!/bin/sh\necho 42\n', 'project/go.sh': 'house-calc | cat' });
  const unshare = process.getuid?.() === 0 ? 'unshare -m' : 'unshare -cm --keep-caps';
  const run = () =>
    shell(`PATH=$PATH:/usr/local/bin ${unshare} sh -ec 'mount --bind ~/usr /usr/local/bin; corpgrid run --cache -- sh go.sh'`);
  const first = await run();
  expect(first, first.stderr).toMatchObject({ code: 0, stdout: '42\n', warnings: [], trials: 1 });
  const second = await run();
  expect(second, second.stderr).toMatchObject({ code: 0, stdout: '42\n', trials: 0 });
  expect(await grid.client.job(second.jobs[0])).toMatchObject({ isCaptured: true, reused: 1 });
});

it('has an input with an absolute path at that path and in the working directory', async () => {
  const { shell } = await home({ 'store/ref': 'ref\n', 'store/x.csv': 'x\n', 'project/.gitignore': 'rate', 'project/rate': '5\n' });
  const run = (more: string) =>
    shell(`corpgrid run --input ~/store/ref --each ~/store/x.csv -- sh -c 'cat ~/store/ref ref {file} ${more}'`);
  expect(await run('')).toMatchObject({ code: 0, stdout: 'ref\nref\nx\n', warnings: [], trials: 0 });
  const repaired = await run('&& cat ra?e');
  expect(repaired, repaired.stderr).toMatchObject({ code: 0, stdout: 'ref\nref\nx\n5\n', warnings: [], trials: 1 });
});

it('a retry with the present files has the present names and repaired files', async () => {
  const { shell } = await home({ 'project/.gitignore': '*.dat', 'project/a.dat': '1\n', 'project/go.sh': 'cat *.dat; exit 1' });
  const { jobs } = await shell('corpgrid run -- sh go.sh');
  const retried = await shell(`echo 2 > a.dat; touch b.dat; echo 'cat a.d?t; echo *.dat' > go.sh; corpgrid retry --update ${jobs.at(-1)}`);
  expect(retried, retried.stderr).toMatchObject({ code: 0, warnings: [] });
  const [last] = await grid.client.jobs();
  expect((await shell(`corpgrid results ${last.id}`)).stdout).toBe('2\na.dat b.dat\n');
});
