import { execFileSync } from 'node:child_process';
import { readdirSync, readlinkSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { type Client, connect, type Job, type JobDefinition } from '#sdk/index.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { readFiles } from '#tests/support/file-sets.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { isOwnGrade } from '#tests/support/sandbox-grade.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { userFolder } from '#tests/support/user-folder.ts';

let grid: Grid;
let client: Client;
beforeAll(async () => {
  grid = await startGrid();
  await Promise.all(['desk', 'tower'].map((name) => grid.startAgent(name, { own: isOwnGrade, slots: 2 })));
  client = await connect({ url: grid.url, key: grid.adminKey });
});
afterAll(() => endWithoutLeak(grid));

const numbers = (last: number): string => Array.from({ length: last }, (_, n) => `${n + 1}\n`).join('');
const run = (job: JobDefinition): Promise<Job> => client.run({ workdir: false, ...job });

/** The stdout and the files of each shard. */
async function contentsOf(job: Job): Promise<[string, Record<string, string>][]> {
  return Promise.all(
    (await job.results()).map(async (result) => {
      const files = Array.from(await result.files(), ([name, bytes]) => [name, Buffer.from(bytes).toString()]);
      return [await result.text(), Object.fromEntries(files)];
    }),
  );
}

it('returns stdout and files on both sides of the inline and batch limits, signed by a quorum and kept by the cache', async () => {
  const sizes = { out: [1, 2_000], file: [0, 1, 3_000, 700_000] };
  const job = { run: 'seq {out}; [ {file} = 0 ] || seq {file} > n', shards: { grid: sizes }, quorum: 2, cache: true };
  const first = await run(job);
  const expected = (await first.results()).map(({ input: { values = {} } }) => [
    numbers(Number(values['out'])),
    values['file'] === '0' ? {} : { n: numbers(Number(values['file'])) },
  ]);
  expect(await contentsOf(first)).toEqual(expected);
  expect(await first.verify()).toEqual({ ok: true, problems: [], warnings: [] });

  const second = await run(job);
  expect((await second.wait()).reused).toBe(8);
  await first.delete();
  expect(await Array.fromAsync(second.stream())).toHaveLength(8);
  expect(await contentsOf(second)).toEqual(expected);
  expect((await second.verify()).problems).toEqual([]);
});

it('returns no files with `outputs: none`, and does not reuse such a result for a job that wants them', async () => {
  const job = { run: 'echo text; echo file > f; ln -s g a; ln -s f g', cache: true };
  expect(await contentsOf(await run({ ...job, outputs: 'none' }))).toEqual([['text\n', {}]]);
  expect(await contentsOf(await run(job))).toEqual([['text\n', { f: 'file\n', g: 'file\n', a: 'file\n' }]]);
});

it('accepts equal stdout with differing files, and marks them as unverified', async () => {
  const job = await run({ run: 'echo same | tee equal; head -c 16 /dev/urandom > random', quorum: 2 });
  expect(await Array.fromAsync(job.stream())).toMatchObject([{ ok: true, unverified: 'files' }]);
  expect(await job.verify()).toEqual({ ok: true, problems: [], warnings: [expect.stringContaining('not on its attachment')] });
  const { folder } = await job.download(path.join(grid.folder, 'quorum'));
  expect(Object.keys(await readFiles(folder)).filter((name) => /equal|random/.test(name))).toEqual(['equal', 'unverified/random']);
  expect(await grid.corpgrid('verify', folder, '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });
  const project = await temporaryFolder('applied');
  await job.apply(project).catch(() => undefined);
  expect(await readFiles(project)).toEqual({ equal: 'same\n' });
});

it('fails a shard whose files exceed the limit, delivers its stdout, and keeps the files of the others in a retry', async () => {
  const job = await run({ run: 'seq 3000; head -c {index}M /dev/zero > big', shards: { array: '0,2' }, limits: { outputMiB: 1 } });
  const [, large] = await job.results();
  expect([(await job.status()).state, large?.ok, large?.error, await large?.text()]).toEqual([
    'failed',
    false,
    expect.stringMatching(/--output.*"big"/),
    numbers(3_000),
  ]);
  const again = await job.retry({ failed: true, limits: { outputMiB: 3 } });
  expect((await contentsOf(again)).map(([, files]) => files['big']?.length)).toEqual([0, 2 * 1024 ** 2]);
  expect((await again.verify()).problems).toEqual([]);
});

it.each([
  ['tar.gz', ['tar', '-xpf']],
  ['zip', ['unzip', '-q']],
] as const)('a %s archive has links, folders, modes and the layout that `verify` checks', async (format, [program, flag]) => {
  const script = 'echo {index} > own; echo same > same; chmod 600 same; ln -s same link; mkdir empty; echo {index}';
  const job = await run({ run: script, shards: { array: '0-1' } });
  await job.wait();
  const { folder, corpgrid } = await userFolder(grid);
  const response = await fetch(grid.url + (await grid.client.archiveLink(job.id, format)).url);
  writeFileSync(path.join(folder, 'archive'), await response.bytes());
  execFileSync(program, [flag, 'archive'], { cwd: folder });
  const results = path.join(folder, 'job-results');
  expect(readdirSync(results, { recursive: true, encoding: 'utf8' }).sort().join(' ')).toBe(
    'empty link receipts.json same shard-000000 shard-000000.files shard-000000.files/own ' +
      'shard-000001 shard-000001.files shard-000001.files/own shards.json',
  );
  expect([readlinkSync(path.join(results, 'link')), statSync(path.join(results, 'same')).mode & 0o777]).toEqual(['same', 0o600]);
  expect(await corpgrid('verify', 'job-results', '--grid-key', client.identity.gridKey)).toMatchObject({ code: 0 });
});
