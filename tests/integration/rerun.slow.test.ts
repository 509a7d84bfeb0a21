import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { connect } from '#sdk/index.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { readFiles, writeFiles } from '#tests/support/file-sets.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import type { Ended } from '#tests/support/run-corpgrid.ts';
import { userFolder } from '#tests/support/user-folder.ts';

/** A user's job fails. The user reads why, fixes it, and runs the failed shards again. */

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await untilPresent(grid, [(await grid.startAgent('desk')).device]);
});
afterAll(() => endWithoutLeak(grid));

function exited(code: number, ended: Ended): Ended {
  expect(ended.code, ended.stderr + ended.stdout).toBe(code);
  return ended;
}

/** The arguments of the `corpgrid` command that follows a label, split as a shell does. */
function hint({ stdout, stderr }: Ended, label: string): string[] {
  const [, command = ''] =
    new RegExp(`${label}: +corpgrid (.*)`).exec(stderr + stdout) ?? expect.unreachable(`no ${label}: ${stderr}${stdout}`);
  return Array.from(command.matchAll(/'([^']*)'|\S+/g), ([word, quoted]) => quoted ?? word);
}

/** The whole id of the submitted job. Hints have only its beginning. */
function idOf({ stderr }: Ended): string {
  return /^job ([\da-f-]{36})/m.exec(stderr)?.[1] ?? expect.unreachable(stderr);
}

describe('retry', () => {
  it('says that it runs the old script, runs the new one with --update, and its receipts tell the two apart', async () => {
    const files = { 'step.sh': '[ "$1" != 2 ] && echo "old $1 $(cat data/n)"', 'data/n': '7' };
    const { folder, corpgrid } = await userFolder(grid, files);
    const run = exited(
      1,
      await corpgrid('run', '--name', 'fix', '--out', 'got', '--input', 'data', '--array', '1-3', '--', 'sh', 'step.sh', '{index}'),
    );
    const retry = hint(run, 'retry');
    expect(exited(1, await corpgrid(...retry)).stderr).not.toContain('--update');

    await writeFiles(folder, { 'step.sh': 'echo "new $1 $(cat data/n)"', 'data/n': '8' });
    expect(exited(1, await corpgrid(...retry)).stderr).toContain(
      '(since then: step.sh, data/n changed); for the present ones, add --update',
    );
    const elsewhere = await userFolder(grid, { other: '' });
    expect(exited(1, await elsewhere.corpgrid(...retry)).stderr).toContain('as they were submitted; for the present ones, add --update');
    expect(exited(2, await elsewhere.corpgrid(...retry, '--update')).stderr).toContain('lacks most files of the job’s working directory');

    expect(exited(0, await corpgrid(...retry, '--update', '--out', 'got')).stdout).toBe('old 1 7\nnew 2 8\nold 3 7\n');
    const shards = JSON.parse(await readFile(path.join(folder, 'got/shards.json'), 'utf8')) as { beforeChange?: true }[];
    expect(shards.map(({ beforeChange }) => beforeChange)).toEqual([true, undefined, true]);
    expect(exited(0, await corpgrid('verify', 'got', '--grid-key', grid.gridKey)).stdout).toContain(
      `job ${idOf(run)} computed results of this retry before its files were changed`,
    );
  });

  it('with --update, runs the shards whose input file was changed, and inherits the others', async () => {
    const { folder, corpgrid } = await userFolder(grid, { 'in/a': '1', 'in/b': 'x', 'in/c': '3' });
    const run = exited(1, await corpgrid('run', '--each', 'in/*', '--', 'grep', '[0-9]', '{file}'));
    await writeFiles(folder, { 'in/b': '2', 'in/c': '33' });
    const retry = exited(0, await corpgrid(...hint(run, 'retry'), '--update', '--out', 'got'));
    expect([retry.stdout, retry.stderr]).toEqual(['1\n2\n33\n', expect.stringContaining('1 result inherited')]);
    exited(0, await corpgrid('verify', 'got', '--grid-key', grid.gridKey));
  });

  it('takes other limits, and the summary suggests the one that was exceeded', async () => {
    const { corpgrid } = await userFolder(grid);
    const program = 'my $a = "x" x ($ARGV[0] << 20); sleep 1; print "$ENV{OMP_NUM_THREADS}\\n"';
    const run = exited(1, await corpgrid('run', '--memory', '100M', '--grid', 'mb=1,120', '--', 'perl', '-e', program, '{mb}'));
    expect(hint(run, 'retry').slice(2)).toEqual(['--failed', '--memory', '200M']);
    expect(exited(2, await corpgrid(...hint(run, 'retry'), '--time', '5')).stderr).toContain('--time: "5" is not a duration');
    expect(exited(0, await corpgrid(...hint(run, 'retry'), '--cpus', '2', '--time', '1m', '--out', 'got')).stdout).toBe('1\n2\n');
    exited(0, await corpgrid('verify', 'got', '--grid-key', grid.gridKey));
  });

  it('is in the SDK', async () => {
    const { folder: cwd } = await userFolder(grid, { 'step.sh': 'exit 3' });
    const job = await (await connect({ url: grid.url, key: grid.adminKey })).run({ run: 'sh step.sh' }, { cwd });
    await job.wait();
    await writeFile(path.join(cwd, 'step.sh'), 'echo fixed');
    expect((await job.retry({ cwd })).warnings).toEqual([expect.stringContaining('step.sh changed')]);
    const [result] = await (await job.retry({ cwd, failed: true, update: true, limits: { memoryMiB: 64 } })).results();
    expect(await result?.text()).toBe('fixed\n');
  });
});

describe('the declared files of a failed shard', () => {
  const read = (folder: string, name: string): Promise<string> => readFile(path.join(folder, 'results', name), 'utf8');

  it('arrive apart from the results, also if one is missing, and a successful retry removes them', async () => {
    const { folder, corpgrid } = await userFolder(grid, { 'step.sh': 'echo "row $1" > $1.log; [ $1 = 1 ] && echo ok > $1.txt' });
    const outputs = ['--output', '{index}.txt', '--output', '{index}.log'];
    const run = exited(1, await corpgrid('run', '--array', '1-2', ...outputs, '--', 'sh', 'step.sh', '{index}'));
    expect(run.stderr).toContain('1 file of 1 failed shard in ');
    expect(await readFiles(path.join(folder, 'results'))).toEqual({
      '1.log': 'row 1\n',
      '1.txt': 'ok\n',
      'shard-000001.failed/2.log': 'row 2\n',
    });
    expect(exited(1, await corpgrid('verify', 'results', '--grid-key', grid.gridKey)).stdout).toContain('1 of 1 receipts are valid');
    const { url } = await grid.client.archiveLink(idOf(run), 'tar.gz');
    const archive = (await fetch(new URL(url, grid.url))).body?.pipeThrough(new DecompressionStream('gzip'));
    expect(await new Response(archive).text()).toContain('sh-results/shard-000001.failed/2.log');

    await writeFiles(folder, { 'step.sh': 'touch $1.log $1.txt' });
    exited(0, await corpgrid(...hint(run, 'retry'), '--update', '--out', 'results'));
    expect(existsSync(path.join(folder, 'results/shard-000001.failed'))).toBe(false);
  });

  it('arrive after any kind of failure, replace those of the last one, and leave earlier results alone', async () => {
    const { folder, corpgrid } = await userFolder(grid);
    exited(0, await corpgrid('run', '--output', 'good', '--', 'sh', '-c', 'echo good > good'));
    const failures = [
      ['exit 1'],
      ['exit 1', '--fail-fast'],
      ['sleep 60', '--time', '1s'],
      ['perl -e \'$a = "x" x (200 << 20); sleep 60\'', '--memory', '64M'],
      ['true', '--output', 'missing'],
      ['head -c 2000000 /dev/zero > big; exit 1', '--output', 'big', '--max-output', '1M'],
    ];
    for (const [n, [ending, ...flags]] of failures.entries()) {
      exited(1, await corpgrid('run', '--output', 'run.log', ...flags, '--', 'sh', '-c', `echo ${n} > run.log; ${ending}`));
      expect(await read(folder, 'shard-000000.failed/run.log')).toBe(`${n}\n`);
    }
    expect(await read(folder, 'good')).toBe('good\n');
  });
});

describe('the failure summary', () => {
  it('shows what the program said on either stream', async () => {
    const { corpgrid } = await userFolder(grid);
    const run = async (script: string, ...flags: string[]) =>
      exited(1, await corpgrid('run', '--array', '1-2', ...flags, '--', 'sh', '-c', script)).stderr;
    expect(await run('echo "bad row {index}"; exit 3')).toContain(
      '(index=2) on desk: the program ended with exit code 3; its stdout ends: bad row 2',
    );
    expect(await run('echo deprecated >&2; echo "bad row"; exit 3')).toMatch(
      /its stderr ends: deprecated .*\n {2}the stdout of shard 0 ends:\n {4}bad row\n/s,
    );
    expect(await run('echo waiting >&2; sleep 60', '--time', '1s')).toMatch(
      /the stderr of shard 0 ends:\n {4}waiting\n.*--failed --time 2s\n/s,
    );
  });

  it('has only hints that work as typed', async () => {
    const { folder, corpgrid } = await userFolder(grid, { 'step.sh': 'echo "row $1" | tee $1.log; [ $1 = 0 ]' });
    const run = exited(
      1,
      await corpgrid('run', '--array', '0-22', '--output', '*.log', '--table', 't.csv', '--', 'sh', 'step.sh', '{index}'),
    );
    expect(exited(0, await corpgrid(...hint(run, 'all'))).stdout.match(/,failed,/g)).toHaveLength(22);
    expect(exited(0, await corpgrid(...hint(run, 'logs'))).stdout).toBe('row 1\n');
    expect(exited(1, await corpgrid(...hint(run, 'here'))).stderr).toContain('running shard 1 of 23 (index=1) on this machine');
    expect(await readFiles(path.join(folder, 'results'))).toMatchObject({
      '0.log': 'row 0\n',
      'local/shard-000001.failed/1.log': 'row 1\n',
    });
    const retry = exited(1, await corpgrid(...hint(run, 'retry')));
    expect(retry.stderr).toContain('a table of 23 rows');
    const { inherited } = JSON.parse((await corpgrid('jobs', hint(retry, 'retry')[1] ?? '', '--json')).stdout) as JobSummary;
    expect(inherited).toEqual({ job: idOf(run), shards: 1 });
  });
});

describe('run --local --shard', () => {
  it('runs the shard that the grid numbers so', async () => {
    const rows = Array.from({ length: 20_000 }, (_, n) => `row${n}`);
    const { corpgrid } = await userFolder(grid, { 'a.csv': `id\n${rows.join('\n')}\n`, 'in/a': 'first', 'in/b': 'second' });
    const local = async (shard: string, ...args: string[]) => exited(0, await corpgrid('run', '--local', '--shard', shard, ...args)).stdout;
    expect(await local('19999', '--csv', 'a.csv', '--', 'echo', '{shard}', '{id}')).toBe('19999 row19999\n');
    expect(await local('1', '--each', 'in/*', '--', 'cat', '{file}')).toBe('second');
    expect(exited(2, await corpgrid('run', '--local', '--shard', '3', '--array', '1-3', '--', 'true')).stderr).toContain('from 0 to 2');
    expect(exited(2, await corpgrid('run', '--shard', '0', '--', 'true')).stderr).toContain('add --local');
  });
});
