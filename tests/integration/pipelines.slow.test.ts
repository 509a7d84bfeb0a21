import { randomUUID } from 'node:crypto';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { connect } from '#sdk/index.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { type Files, writeFiles } from '#tests/support/file-sets.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import type { Ended } from '#tests/support/run-corpgrid.ts';
import { userFolder } from '#tests/support/user-folder.ts';

/** Pipelines of commands, as a user runs them with the CLI and the SDK. */

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await untilPresent(grid, [(await grid.startAgent('desk', { slots: 2 })).device]);
});
afterAll(() => endWithoutLeak(grid));

function succeeded(ended: Ended): Ended {
  expect(ended.code, ended.stderr + ended.stdout).toBe(0);
  return ended;
}

async function project(jobs: object, files: Files = {}) {
  const { folder, corpgrid } = await userFolder(grid, { ...files, 'steps.json': JSON.stringify({ version: 1, jobs }) });
  const read = (name: string): Promise<string> => readFile(path.join(folder, name), 'utf8');
  return { folder, corpgrid, read, submit: (...more: string[]) => corpgrid('submit', 'steps.json', '--out', 'got', ...more) };
}

const jobsOf = ({ stdout }: Ended): JobSummary[] => (JSON.parse(stdout) as { jobs: JobSummary[] }).jobs;

const STEPS = {
  cut: { run: 'sh cut.sh', outputs: ['parts/*'] },
  add: { from: 'cut', shards: { each: 'parts/*' }, run: ['sh', 'add.sh', '{file}', '{name}'], outputs: ['*.sum'] },
  join: { from: 'add', run: 'cat *.sum > all.txt', outputs: ['all.txt'] },
};
const SCRIPTS = {
  'numbers.txt': '1\n2\n3\n4\n5\n6\n',
  'cut.sh': 'mkdir parts && split -l 2 numbers.txt parts/\n',
  'add.sh': 'awk "{ s += \\$1 } END { print s }" "$1" > "$2.sum"\n',
};

describe('a step with `when`', () => {
  const steps = (run: string): object => ({
    first: { run: 'true' },
    work: { run, outputs: ['made'], maxFailures: 1 },
    report: { needs: ['first', 'work'], when: 'failed', run: 'echo "$CORPGRID_FAILED_NEEDS"' },
    clean: { needs: ['work'], when: 'always', run: 'echo "[$CORPGRID_FAILED_NEEDS]"' },
  });

  it('learns which of its needs failed, and the pipeline still fails', async () => {
    const { submit, read } = await project(steps('exit 3'));
    const ended = await submit('--json');
    expect(ended.code).toBe(1);
    expect([await read('got/report/shard-000000'), await read('got/clean/shard-000000')]).toEqual(['work\n', '[work]\n']);
    const spec = await grid.client.jobSpec(jobsOf(ended).find(({ name }) => name === 'report')?.id ?? '');
    expect(JobSpec.safeParse(spec).error).toBeUndefined();
  });

  it('is skipped without a failure, and does not hide the results of its needs', async () => {
    const { submit, read } = await project(steps('echo 1 > made'));
    const { stderr } = succeeded(await submit());
    expect(stderr).toMatch(/^report: +skipped: nothing failed$/m);
    expect(stderr).not.toContain('after a fix');
    expect([await read('got/work/made'), await read('got/clean/shard-000000')]).toEqual(['1\n', '[]\n']);
  });

  it('is refused without a job in `needs` that may fail', async () => {
    const { submit } = await project({ work: { run: 'true' }, report: { from: 'work', when: 'always', run: 'true' } });
    expect(await submit()).toMatchObject({ code: 2, stderr: expect.stringContaining('jobs.report.when: applies to the jobs in `needs`') });
  });
});

describe('submit --out', () => {
  it('gives one shard the outputs of all shards of an earlier step, and downloads only the last step', async () => {
    const { folder, submit, read } = await project({
      each: { run: 'echo {index} > {index}.n', shards: { array: '1-3' }, outputs: ['*.n'] },
      all: { from: ['each'], run: 'cat *.n > all.txt && rm 1.n', outputs: ['all.txt'] },
    });
    const { stderr } = succeeded(await submit());
    expect(await read('got/all.txt')).toBe('1\n2\n3\n');
    expect((await readdir(path.join(folder, 'got'))).filter((name) => !name.startsWith('.'))).toEqual([
      'all.txt',
      'receipts.json',
      'shards.json',
    ]);
    expect(stderr).toMatch(/^all: +waits for each\n[^]*^each: done, 3 of 3 shards\n[^]*^all: +done, 1 of 1 shard\n/m);
  });

  it('runs one shard for each file of an earlier step, which sees no other match, and gives several last steps a folder each', async () => {
    const { submit, read } = await project({
      // The large file is not joined with the others, so its shard fetches a range of the source's output.
      make: {
        run: 'mkdir -p p d/x && echo a > "p/a b" && seq 20000 > p/big && echo y > d/x/y && echo i > index',
        outputs: ['p', 'd', 'index'],
      },
      files: { from: 'make', shards: { each: 'p/*' }, run: '(ls p; cat index; wc -l < {file}) > {name}.seen', outputs: ['*.seen'] },
      folders: { from: 'make', shards: { each: 'd/*/' }, run: 'cat {file}/y' },
    });
    succeeded(await submit());
    const names = ['files/a b.seen', 'files/big.seen', 'folders/shard-000000'];
    expect(await Promise.all(names.map((name) => read(`got/${name}`)))).toEqual(['a b\ni\n1\n', 'big\ni\n20000\n', 'y\n']);
  });

  it('passes large outputs as they are, and lets the step change them', async () => {
    const { submit, read } = await project({
      big: { run: 'head -c 130M /dev/zero > {index}.bin', shards: { array: '1-2' }, outputs: ['*.bin'] },
      small: { run: 'echo note > note', outputs: ['note'] },
      all: { from: ['big', 'small'], run: 'cat *.bin note | wc -c; echo more >> 1.bin; tail -c 5 1.bin' },
    });
    succeeded(await submit());
    expect(await read('got/shard-000000')).toBe(`${260 * 2 ** 20 + 5}\nmore\n`);
  });

  it('with --cache runs a changed step and those after it, and nothing else', async () => {
    const { folder, submit, read } = await project(STEPS, SCRIPTS);
    const ran = async (): Promise<number[]> =>
      jobsOf(succeeded(await submit('--cache', '--json'))).map((job) => job.shards - (job.reused ?? 0));
    expect([await ran(), await ran()]).toEqual([[1, 3, 1], [0, 0, 0]]); // prettier-ignore
    await writeFiles(folder, { 'add.sh': SCRIPTS['add.sh'].replace('print s', 'print 10 * s') });
    expect(await ran()).toEqual([0, 3, 1]);
    await writeFiles(folder, { 'numbers.txt': '1\n2\n3\n4\n5\n7\n' });
    expect(await ran()).toEqual([1, 1, 1]);
    await writeFiles(folder, { 'steps.json': (await read('steps.json')).replace('cat *.sum', 'sort -rn *.sum') });
    expect(await ran()).toEqual([0, 0, 1]);
    expect(await read('got/all.txt')).toBe('120\n70\n30\n');
    await writeFiles(folder, { 'numbers.txt': '1\n2\n3\n4\n5\n8\n' });
    expect(succeeded(await submit('--cache')).stderr).toMatch(/^join: nothing was reused: .* ac\.sum changed$/m);
  });

  it('explains a failed step once, and its hint runs only what is missing', async () => {
    const script = '[ "$2" != ab ] || { echo "cannot read $1" >&2; exit 3; }\necho "$2" > "$2.sum"\n';
    const { folder, corpgrid, submit, read } = await project(STEPS, {
      ...SCRIPTS,
      'cut.sh': `${SCRIPTS['cut.sh']}# failing\n`,
      'add.sh': script,
    });
    const failed = await submit();
    expect([failed.code, failed.stderr.match(/^\w+ \(/gm)]).toEqual([1, ['add (']]);
    expect(failed.stderr).toContain('cannot read parts/ab');
    expect(failed.stderr).toMatch(/^join: +not run: add failed$/m);
    await writeFiles(folder, { 'add.sh': script.replace('!= ab', '!= none') });
    const hint = /corpgrid (submit .*)/.exec(failed.stderr)?.[1]?.split(' ') ?? [];
    expect(succeeded(await corpgrid(...hint)).stderr).toMatch(/^cut: +done, 1 of 1 shard, 1 reused$/m);
    expect(await read('got/all.txt')).toBe('aa\nab\nac\n');
  });

  it('leaves no job behind if the grid refuses a later step', async () => {
    const { submit } = await project({
      first: { run: 'sleep 600', outputs: ['x'] },
      second: { from: ['first', randomUUID()], run: 'true' },
    });
    const before = await grid.client.jobs();
    expect(await submit()).toMatchObject({ code: 2, stderr: expect.stringMatching(/jobs\.second\.from\[1\]: no job/) });
    expect(await grid.client.jobs()).toEqual(before);
  });

  it('names the jobs that stay on the grid after a failed submission, and how to cancel them', async () => {
    const { submit, corpgrid } = await project({ kept: { run: 'sleep 600' }, refused: { run: 'true', secrets: ['MISSING'] } });
    const { code, stderr } = await submit();
    expect([code, stderr]).toEqual([2, expect.stringMatching(/accepted 1 of the 2 jobs before the error: .*kept\n/)]);
    const [, id = ''] = /run: corpgrid cancel (.*)/.exec(stderr) ?? [];
    succeeded(await corpgrid('cancel', id));
    expect(await grid.client.job(id)).toMatchObject({ state: 'cancelled' });
  });
});

describe('the receipts of a pipeline', () => {
  it('prove every step offline, and a changed or missing one is reported', async () => {
    const { folder, corpgrid, submit, read } = await project(STEPS, SCRIPTS);
    const [cut = '', add = '', join = ''] = jobsOf(succeeded(await submit('--json'))).map(({ id }) => id);
    expect((await grid.client.pipeline(add)).map(({ id }) => id)).toEqual([cut, add, join]);
    const verify = (): Promise<Ended> => corpgrid('verify', 'got', '--grid-key', grid.gridKey);
    expect(succeeded(await verify()).stdout).toContain(`step ${add}: 3 of 3 receipts are valid\nearlier step ${cut}: 1 of 1`);

    const file = `got/.corpgrid-source-${add}.json`;
    const receipts = JSON.parse(await read(file)) as unknown[];
    const forgeries = [
      [JSON.stringify(receipts.slice(1)), 'some of its shards have no receipt'],
      [await read(`got/.corpgrid-source-${cut}.json`), 'another manifest'],
      [JSON.stringify(receipts).replace('"size":', '"size":1'), 'receipt 0: '],
    ] as const;
    for (const [text, problem] of forgeries) {
      await writeFile(path.join(folder, file), text);
      expect(await verify()).toMatchObject({ code: 1, stdout: expect.stringContaining(problem) });
    }
    succeeded(await corpgrid('delete', cut));
    succeeded(await corpgrid('results', join, '--out', 'got'));
    expect(succeeded(await verify()).stdout).toContain(`warning: it started with the files of job ${cut}, whose receipts are not here`);
  });
});

describe('a single job with a source', () => {
  it('is run with --from and a name', async () => {
    const { corpgrid } = await userFolder(grid);
    succeeded(
      await corpgrid(
        'run',
        '--name',
        'made',
        '--no-wait',
        '--array',
        '1-3',
        '--output',
        '*.n',
        '--',
        'sh',
        '-c',
        'echo {index} > {index}.n',
      ),
    );
    expect(succeeded(await corpgrid('run', '--from', 'made', '--each', '*.n', '--', 'cat', '{file}')).stdout).toBe('1\n2\n3\n');
    const noMatch = await corpgrid('run', '--from', 'made', '--each', '*.txt', '--', 'cat', '{file}');
    expect(noMatch).toMatchObject({ code: 1, stderr: expect.stringContaining('matches *.txt: they have 1.n, 2.n, 3.n') });
    expect(await corpgrid('run', '--from', 'unknown', '--', 'true')).toMatchObject({ code: 2, stderr: expect.stringContaining('--from') });
  });

  it('is run with the SDK', async () => {
    const sdk = await connect({ url: grid.url, key: grid.adminKey });
    const first = await sdk.run({ workdir: false, run: ['sh', '-c', 'echo a > a; echo b > b'], outputs: '*' });
    const second = await sdk.run({ workdir: false, from: first.id, shards: { each: '*' }, run: ['cat', '{file}'] });
    const texts: string[] = [];
    for await (const result of second.stream()) texts.push(await result.text());
    expect([texts, (await second.verify({ gridKey: grid.gridKey })).ok]).toEqual([['a\n', 'b\n'], true]);
  });
});
