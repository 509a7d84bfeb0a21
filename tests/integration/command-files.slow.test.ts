import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { readdir, readFile, stat, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { connect } from '#sdk/index.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { userFolder } from '#tests/support/user-folder.ts';

/** File times, written files and URLs, through each way to submit a command. */

const MAKEFILE = 'report.txt: data.txt\n\tcp data.txt report.txt\n';
const MAKE = ['--output', 'report.txt', '--', 'make'];

let grid: Grid;

/** A folder whose target is older than its source. */
async function staleFolder(more: Record<string, string> = {}) {
  const user = await userFolder(grid, { Makefile: MAKEFILE, 'report.txt': 'old', 'data.txt': 'new', ...more });
  await utimes(path.join(user.folder, 'report.txt'), 1_700_000_000, 1_700_000_000);
  return { ...user, read: (name = 'results/report.txt') => readFile(path.join(user.folder, name), 'utf8') };
}

describe('a grid of current agents', () => {
  beforeAll(async () => {
    grid = await startGrid();
    await grid.startAgent('one', { slots: 2 });
  });
  afterAll(() => endWithoutLeak(grid));

  it('rebuilds a stale target with --local, with --cache and from an archive', async () => {
    const { folder, corpgrid, read } = await staleFolder();
    expect((await corpgrid('run', '--local', ...MAKE)).stderr).not.toContain('warning');
    expect(await read()).toBe('new');
    for (const flags of [['--local'], [], []]) {
      expect((await corpgrid('run', ...flags, '--cache', ...MAKE)).stderr).not.toContain('warning');
      expect(await read()).toBe('new');
    }
    execFileSync('tar', ['-cf', 'work.tar', 'Makefile', 'data.txt', 'report.txt'], { cwd: folder });
    await corpgrid('run', '--workdir', 'work.tar', ...MAKE);
    expect(await read()).toBe('new');
  });

  it('uploads no file again for other times in the same order, and reuses the result with --cache', async () => {
    const { folder, corpgrid } = await staleFolder({ other: 'job' });
    // make lists the project, so its first download is a change.
    await corpgrid('run', '--json', ...MAKE);
    const first = JSON.parse((await corpgrid('run', '--json', ...MAKE)).stdout) as JobSummary;
    await utimes(path.join(folder, 'report.txt'), 1, 1);
    const second = await corpgrid('run', '--json', '--out', 'results', '--cache', ...MAKE);
    expect(second.stderr).toContain('already on the grid');
    expect(JSON.parse(second.stdout)).toMatchObject({ module: first.module, reused: 1 });
    expect(await corpgrid('verify', 'results', '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });
  });

  it('gives the folder of each shard its own times, and all results the same', async () => {
    const files = Object.fromEntries(['a', 'b'].flatMap((name) => ['data.txt', 'report.txt'].map((file) => [`p/${name}/${file}`, file])));
    const { folder, corpgrid } = await userFolder(grid, { ...files, Makefile: MAKEFILE });
    for (const name of ['p/a/report.txt', 'p/b/data.txt']) await utimes(path.join(folder, name), 5, 5);
    const args = ['--each', 'p/*/', '--output', '{file}/report.txt', '--', 'make', '-C', '{file}', '-f', '../../Makefile'];
    await corpgrid('run', ...args);
    const reports = ['a', 'b'].map((name) => path.join(folder, 'results/p', name, 'report.txt'));
    expect(await Promise.all(reports.map((file) => readFile(file, 'utf8')))).toEqual(['data.txt', 'report.txt']);
    expect(new Set(await Promise.all(reports.map(async (file) => (await stat(file)).mtimeMs))).size).toBe(1);
    expect((await corpgrid('run', '--cache', '--out', 'again', ...args)).stderr).not.toContain('p/a/report.txt" came back');
    expect(await readFile(path.join(folder, 'again/p/a/report.txt'), 'utf8')).toBe('data.txt');
  });

  it('keeps the times of a shared input while another job mounts it with other times', async () => {
    const { folder } = await userFolder(grid, { 'in.txt': 'shared' });
    const client = await connect({ url: grid.url, key: grid.adminKey });
    const run = async (time: number, script: string) => {
      await utimes(path.join(folder, 'in.txt'), time, time);
      return client.run({ run: script, workdir: false, inputs: ['in.txt'], limits: { memoryMiB: 64 } }, { cwd: folder });
    };
    const first = await run(1000, 'while sleep 0.05; do stat -c %Y in.txt >&2; done');
    const logs = first.logs({ follow: true })[Symbol.asyncIterator]();
    await logs.next();
    expect(await (await (await run(2000, 'stat -c %Y in.txt')).results())[0]?.text()).toBe('2000\n');
    await logs.next();
    await logs.return?.();
    await first.cancel();
    let seen = '';
    for await (const { bytes } of first.logs()) seen += Buffer.from(bytes).toString();
    expect(new Set(seen.match(/\d{4}/g))).toEqual(new Set(['1000']));
    expect(await (await (await run(3000, 'stat -c %Y in.txt')).results())[0]?.text()).toBe('3000\n');
  });

  it.for([[], ['--cache']])('takes the outputs of an earlier step as newer than the uploaded files: %j', async (flags) => {
    const jobs = {
      fetch: { run: 'echo fetched > data.txt', outputs: 'data.txt', workdir: false },
      build: { run: 'make', from: 'fetch', outputs: 'report.txt', workdir: '.' },
    };
    const { folder, corpgrid, read } = await staleFolder({ 'jobs.json': JSON.stringify({ version: 1, jobs }) });
    await utimes(path.join(folder, 'data.txt'), 1, 1);
    expect((await corpgrid('submit', 'jobs.json', '--out', 'results', ...flags)).stderr).not.toContain('warning');
    expect(await read()).toBe('fetched\n');
  });

  it('reuses the result of a command that reads times only for the same times of the earlier job’s outputs', async () => {
    const { corpgrid } = await userFolder(grid, { own: 'own' });
    const job = async (...args: string[]) => JSON.parse((await corpgrid('run', '--json', '--cache', ...args)).stdout) as JobSummary;
    const source = () => job('--', 'sh', '-c', 'echo made > made');
    const [first, second] = [await source(), await source()];
    const reused = async (...command: string[]) => {
      const counts = [];
      for (const { id } of [first, first, second]) counts.push((await job('--from', id, '--', ...command)).reused ?? 0);
      return counts;
    };
    expect(await reused('ls', '-t', 'own', 'made')).toEqual([0, 1, 0]);
    expect(await reused('cat', 'own', 'made')).toEqual([0, 1, 1]);
  });

  it('retries with the present times, and proves the inherited results', async () => {
    const { folder, corpgrid } = await staleFolder({ 'go.sh': 'test $1 = 0 && make -s' });
    await corpgrid('run', '--name', 'half', '--array', '0-1', '--output', 'report.txt', '--', 'sh', 'go.sh', '{index}');
    await writeFile(path.join(folder, 'go.sh'), 'make -s');
    const retried = await corpgrid('retry', 'half', '--failed', '--update', '--out', 'again');
    expect(retried.code, retried.stderr).toBe(0);
    expect(await readFile(path.join(folder, 'again/shard-000001/report.txt'), 'utf8')).toBe('new');
    expect(await corpgrid('verify', 'again', '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });
  });

  it('returns written files without --output, also in a local run and through the SDK', async () => {
    const { folder, corpgrid } = await userFolder(grid);
    const command = ['--', 'sh', '-c', 'mkdir out; echo 1 > out/{index}.csv'];
    expect((await corpgrid('run', '--array', '1-3', ...command)).stderr).not.toContain('warning');
    expect(await readdir(path.join(folder, 'results/out'))).toHaveLength(3);
    await corpgrid('run', '--local', '--', 'touch', 'answer.txt');
    expect(await readdir(path.join(folder, 'results'))).toContain('answer.txt');
    const tooLarge = ['--max-output', '1M', '--', 'sh', '-c', 'echo kept; truncate -s 2M big'];
    for (const flags of [[], ['--local']])
      expect(await corpgrid('run', ...flags, ...tooLarge)).toMatchObject({ code: 1, stdout: 'kept\n' });
    const client = await connect({ url: grid.url, key: grid.adminKey });
    const job = await client.run({ run: ['touch', 'answer.txt'], workdir: false });
    expect((await job.wait()).warning).toBeUndefined();
    await expect(job.download('s3://bucket/run')).rejects.toThrow('a URL is not a local path');
  });

  it('refuses a URL as the folder for results', async () => {
    const { folder, corpgrid } = await userFolder(grid);
    expect(await corpgrid('run', '--out', 'gs://bucket/run', '--', 'true')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('URL'),
    });
    expect(existsSync(path.join(folder, 'gs:'))).toBe(false);
  });
});
