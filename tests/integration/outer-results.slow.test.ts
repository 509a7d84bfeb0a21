import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { capturedHome } from '#tests/support/captured-home.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

/** What a shard leaves in temporary and hidden folders outside its project. */

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  const agents = [await grid.startAgent('desk', { slots: 2 }), await grid.startAgent('other')];
  const devices = agents.map(({ device }) => device);
  await untilPresent(grid, devices);
});
afterAll(() => grid.end());

const LIST = `(grep -rs '' results/outside-project || true) | sed "s|^results/outside-project||; s|^$HOME|~|" | sort`;

/** Its stdout has each line of each returned file after that file's path. */
async function run(script: string, flags = '', before = ':') {
  const { shell } = await capturedHome({ 'project/go.sh': script }, grid);
  const ran = await shell(`${before}; corpgrid run ${flags} -- sh -e go.sh >&2; ${LIST}`);
  expect(ran, ran.stderr).toMatchObject({ code: 0, warnings: [] });
  return { ...ran, shell };
}

it.for([
  ['echo 1 > /tmp/cg-out.txt', '/tmp/cg-out.txt:1'],
  ['echo 1 > /tmp/cg-$((1 + 1)).csv; cat /tmp/cg-2.csv', '/tmp/cg-2.csv:1'],
  ['mkdir -p /var/tmp/cg-run; echo 1 > /var/tmp/cg-run/a.log', '/var/tmp/cg-run/a.log:1'],
  ['mkdir ~/.sim; echo 1 > ~/.sim/$((1 + 1))', '~/.sim/2:1'],
  ['mkdir -p ~/.local/share/sim; echo 1 > ~/.local/share/sim/$((1 + 1))', '~/.local/share/sim/2:1'],
  ['mkdir -m 700 /tmp/cg-own; echo 1 > /tmp/cg-own/a; echo saved in /tmp/cg-own', '/tmp/cg-own/a:1'],
  ['mkdir -m 700 /tmp/cg-own; echo 1 > /tmp/cg-own/a', '/tmp/cg-own/a:1'],
  ['f=$(mktemp); echo 1 > $f; mv $f /tmp/cg-$((1 + 1)).json', '/tmp/cg-2.json:1'],
  ['f=$(mktemp); echo 1 > $f; d=/tmp; n=cg; mv $f $d/${n}_$((1 + 1))', '/tmp/cg_2:1'],
  [
    'for n in cache lock $(printf %019d 1); do echo 1 > /tmp/${n}_cg; done',
    '/tmp/0000000000000000001_cg:1\n/tmp/cache_cg:1\n/tmp/lock_cg:1',
  ],
  ['echo 1 > /tmp/cg-a; chmod 755 /tmp/cg-a; cat /tmp/cg-a', '/tmp/cg-a:1'],
  ['cp go.sh /tmp/cg-a; cat /tmp/cg-a', '/tmp/cg-a:cp go.sh /tmp/cg-a; cat /tmp/cg-a'],
  ['mkdir /tmp/cg-d; n=lock; echo 1 > /tmp/cg-d/poetry.$n', '/tmp/cg-d/poetry.lock:1'],
  ['umask 077; n=cg; echo 1 > /tmp/$n.txt; echo 2 > $(mktemp)', '/tmp/cg.txt:1'],
  ['d=~/.$(echo sim); mkdir $d; echo 1 > $d/$((1 + 1)); echo saved in $d.', '~/.sim/2:1'],
])('does not lose the result of the script `%s`', async ([script = '', files]) => {
  expect((await run(script)).stdout).toBe(`${files}\n`);
});

it('does not lose a result under a private umask', async () => {
  expect((await run('echo 1 > /tmp/cg-a; echo 2 > $(mktemp)', '', 'umask 077')).stdout).toBe('/tmp/cg-a:1\n');
});

it('does not lose one after a repair', async () => {
  const ran = await run('cat ../rate > /var/tmp/cg-a; cat ../rate > /tmp/cg-b', '', 'echo 5 > ../rate');
  expect([ran.trials, ran.stdout]).toEqual([1, '/tmp/cg-b:5\n/var/tmp/cg-a:5\n']);
});

it('does not fail a command that redirects into /tmp, and keeps the files of shards apart', async () => {
  const { shell } = await capturedHome({}, grid);
  const ran = await shell(`corpgrid run --array 1-2 -- sh -c 'echo {index} > /tmp/cg-out.txt'; cat results/*/outside-project/tmp/*`);
  expect(ran, ran.stderr).toMatchObject({ code: 0, stdout: '1\n2\n', warnings: [] });
});

it('makes no results folder for the files of programs', async () => {
  const folders = '/tmp/$(echo cg)-compile-cache ~/.cache/sim ~/.$(echo tool) ~/.config/$(echo tool) ~/go/bin $(mktemp -d)';
  const script = `for d in ${folders}; do mkdir -p $d; echo 1 > $d/$$; done`;
  const { shell } = await run(script);
  expect((await shell('ls')).stdout).toBe('go.sh\n');
});

it('does not lose a large file that was read again', async () => {
  const { shell } = await capturedHome({ 'project/go.sh': 'head -c 17M /dev/zero > /tmp/cg-out; sleep 0.02; wc /tmp/cg-out' }, grid);
  const ran = await shell('corpgrid run -- sh go.sh >&2; wc -c < results/outside-project/tmp/cg-out; rm -r results');
  expect(ran, ran.stderr).toMatchObject({ code: 0, stdout: `${17 * 1024 ** 2}\n`, warnings: [] });
  const limited = await shell('corpgrid run --max-output 1M -- sh go.sh');
  expect([limited.code, limited.stderr]).toEqual([1, expect.stringMatching(/--output none.*tmp\/cg-out/)]);
  expect(await shell('corpgrid run --max-output 1M --output none -- sh go.sh')).toMatchObject({ code: 0, warnings: [] });
});

it('does not lose many small files that were never read', async () => {
  const { stdout } = await run('mkdir /tmp/cg-out; for i in $(seq 1500); do echo $i > /tmp/cg-out/$i; done');
  expect(stdout.trim().split('\n')).toHaveLength(1500);
});

it('does not lose a private file that the command names', async () => {
  const { shell } = await capturedHome({}, grid);
  const script = 'umask 077; echo 1 > /tmp/cg-{index}.csv; mkdir /tmp/cg-d; cd /tmp/cg-d; echo 2 > b; echo 3 > $(mktemp)';
  const ran = await shell(
    `corpgrid run --array 7-7 -- sh -c '${script}'; find results -type f -path '*/outside-project/*' | sed 's|.*/tmp/||' | sort`,
  );
  expect(ran, ran.stderr).toMatchObject({ code: 0, stdout: 'cg-7.csv\ncg-d/b\n', warnings: [] });
});

it.for(['/tmp', '~/.local/share/sim'])('does not lose a result in %s if --output finds no file', async (folder) => {
  const { shell } = await capturedHome({}, grid);
  const command = `--array 1-1 -- sh -c 'mkdir -p ${folder}; echo 5 > ${folder}/cg-{index}.csv'`;
  const ran = await shell(`corpgrid run --output '*.csv' ${command}`);
  const advice = /--capture --output '.*?'/.exec(ran.stderr)?.[0];
  expect([ran.code, advice], ran.stderr).toEqual([1, expect.any(String)]);
  const fixed = await shell(`corpgrid run ${advice} ${command} >&2; cat $(find results -name cg-1.csv)`);
  expect(fixed, fixed.stderr).toMatchObject({ code: 0, stdout: '5\n', warnings: [] });
});

it('does not lose the project’s files with the advice for one outside it', async () => {
  const { shell } = await capturedHome({ 'project/go.sh': 'mkdir -p ~/out; echo 5 > ~/out/c.csv; echo 6 > here.txt' }, grid);
  const advice = /--capture --output \. --output '.*?'/.exec((await shell('corpgrid run -- sh go.sh')).stderr)?.[0];
  const fixed = await shell(`corpgrid run ${advice} -- sh go.sh >&2; cat results/here.txt results/outside-project$HOME/out/c.csv`);
  expect(fixed, fixed.stderr).toMatchObject({ code: 0, stdout: '6\n5\n', warnings: [] });
});

it('does not send back the copies of inputs, or the caches of tsx and Jest', async () => {
  const files = {
    'project/data/a.csv': 'a\n',
    'project/data/b.csv': 'b\n',
    'project/ref': 'ref\n',
    'project/lib/c': 'c\n',
    'project/lib/d': 'd\n',
  };
  const caches = 'for d in tsx-1000 jest_rs; do mkdir /tmp/$d; echo 1 > /tmp/$d/$$; done';
  const { shell } = await capturedHome(files, grid);
  const script = `cp {file} ref /tmp; cp -r lib /tmp/cg-lib; cat /tmp/{name} /tmp/ref /tmp/cg-lib/c; ${caches}`;
  const ran = await shell(`corpgrid run --each 'data/*.csv' -- sh -c '${script}' >&2; ls`);
  expect(ran, ran.stderr).toMatchObject({ code: 0, stdout: 'data\nlib\nref\n', warnings: [] });
});

it.for([
  ['DB_PASS=made-up-4711', 'made-up-4711'],
  ['DB_PASSWORD=abc12', 'abc12'],
  ['DB_PW=swordfish', 'swordfish'],
  ['ACME=q7ZxK2vB9nRt4WmL', 'q7ZxK2vB9nRt4WmL'],
  ['DATABASE_URL=postgres://ana:made-up-4711@db.example/a?ssl=true', 'made-up-4711'],
])('does not return the password of %s', async ([variable, password]) => {
  const script = `echo ${password} | tee /tmp/cg-conf > ~/.cg-conf; cat /tmp/cg-conf; echo 1 > /tmp/cg-out`;
  expect((await run(script, `--env ${variable}`)).stdout).toBe('/tmp/cg-out:1\n');
});

it('fails for a result that holds a credential, but not for one with an ordinary setting', async () => {
  const { shell } = await capturedHome({ 'project/go.sh': 'echo $DB_PASS $MAX_TOKENS $SORT_KEY $USE_AUTH > /tmp/cg-out' }, grid);
  const ran = await shell('corpgrid run --env DB_PASS=made-up-4711 -- sh go.sh');
  expect([ran.code, ran.stderr]).toEqual([1, expect.stringContaining('"/tmp/cg-out" looks secret')]);
  expect((await shell('grep -rs made-up results')).stdout).toBe('');
  const plain = await shell(`corpgrid run --env MAX_TOKENS=4096 --env SORT_KEY=customer_id --env USE_AUTH=true -- sh go.sh; ${LIST}`);
  expect(plain, plain.stderr).toMatchObject({ code: 0, stdout: '/tmp/cg-out:4096 customer_id true\n' });
});

it.for(['--secret MY_TOKEN', '--env MY_TOKEN'])('returns no credential of %s', async (flag) => {
  await grid.corpgrid('devices', 'set', 'desk', '--trusted', 'on');
  // A trusted device would decide the quorum of a later test alone.
  onTestFinished(async () => void (await grid.corpgrid('devices', 'set', 'desk', '--trusted', 'off')));
  const keys =
    'echo $MY_TOKEN | base64 -d > /tmp/cg-key; echo DB_PASSWORD=$((47 * 11))x > /tmp/cg.env; . /tmp/cg.env; echo $MY_TOKEN | rev > /tmp/cg-own; chmod 600 /tmp/cg-own';
  const script = `echo $MY_TOKEN > ~/.netrc; ${keys}; umask 077; echo 1 > /tmp/cg-out; wc /tmp/cg-key /tmp/cg-own /tmp/cg-out`;
  const before = 'export MY_TOKEN=$(echo made-up-value-4711 | base64); printf $MY_TOKEN | corpgrid secrets set MY_TOKEN >&2';
  expect((await run(script, flag, before)).stdout).toBe('/tmp/cg-out:1\n');
});

it('returns no key that a job without credentials keeps in a hidden folder', async () => {
  expect((await run('mkdir -m 700 ~/.gnupg; echo 1 > ~/.gnupg/sub; echo 1 > /tmp/cg-out')).stdout).toBe('/tmp/cg-out:1\n');
});

it('downloads them beside --apply', async () => {
  const { stdout, shell } = await run('echo 1 > /tmp/cg-out; echo 2 > a', '--apply');
  expect([stdout, (await shell('ls')).stdout]).toEqual(['/tmp/cg-out:1\n', 'a\ngo.sh\nresults\n']);
});

it('returns none of them beside --output', async () => {
  expect((await run('echo 1 > /tmp/cg-out; echo 2 > a', '--output a')).stdout).toBe('');
});

it('gives a later step none of them, also if the votes of a quorum differ there', async () => {
  const { shell } = await capturedHome({}, grid);
  const first = await shell(`corpgrid run --quorum 2 -- sh -c 'date +%N > /tmp/cg-out; echo 1 > z'; rm -r results`);
  expect(first, first.stderr).toMatchObject({ code: 0 });
  const next = await shell(`corpgrid run --from ${first.jobs[0]} -- sh -c 'ls; cat z'`);
  expect(next, next.stderr).toMatchObject({ code: 0, stdout: 'shard-000000\nz\n1\n' });
});
