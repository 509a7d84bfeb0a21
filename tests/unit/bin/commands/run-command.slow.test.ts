import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, readdirSync, truncateSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { fileSetsOf } from '#contract/jobs/process-fields.ts';
import type { ShardTable } from '#contract/jobs/shard-table.ts';
import { folderWith, sha256Of } from '#tests/support/packed-jobs.ts';
import { CORPGRID, LAUNCHER, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { type UploadSink, uploadSink } from '#tests/support/upload-sink.ts';

const ROWS = 100_000;
const GIB = 1024 ** 3;
const NUMBERS = Array.from({ length: ROWS }, (_, n) => String(n).padStart(6, '0'));
const REPORT_PEAK = "data:text/javascript,process.on('exit',()=>console.error('peak='+process.resourceUsage().maxRSS))";

/** Submits with a heap that is too small to hold large input, and checks that every object of the spec arrived. */
async function submit(folder: string, ...flags: string[]): Promise<UploadSink> {
  const sink = await uploadSink();
  const env = { ...sink.env, NODE_OPTIONS: `--max-old-space-size=128 --import=${REPORT_PEAK}` };
  const value = flags.includes('--each') ? '{file}' : flags.includes('--array') ? '{index}' : '{id}';
  const ended = await runCorpgrid(['run', '--no-wait', '--json', ...flags, '--', 'echo', value], env, folder, LAUNCHER);
  expect(ended, ended.stderr).toMatchObject({ code: 0 });
  // `fetch` once kept each upload in memory, outside the heap.
  expect(1024 * Number(/^peak=(\d+)$/m.exec(ended.stderr)?.[1])).toBeLessThan(GIB / 2);
  const { shards, bundles = [] } = sink.specs[0] ?? {};
  const table = shards !== undefined && 'table' in shards ? [shards.table.object, ...shards.table.packs] : [];
  for (const { sha256, size } of [...table, ...bundles.flatMap(fileSetsOf)]) expect(sink.objects.get(sha256)).toBe(size);
  return sink;
}

function tableIn({ specs: [spec] }: UploadSink): ShardTable | undefined {
  return spec !== undefined && 'table' in spec.shards ? spec.shards.table : undefined;
}

describe('large input', { timeout: 300_000 }, () => {
  it('100,000 CSV rows are one object', async () => {
    const sink = await submit(await folderWith({ 'a.csv': `id\n${NUMBERS.join('\n')}\n` }), '--no-workdir', '--csv', 'a.csv');
    const rows = NUMBERS.map((id, n) => `{"values":["${id}"],"line":${n + 2}}\n`).join('');
    expect(tableIn(sink)).toMatchObject({ count: ROWS, object: { sha256: sha256Of(rows) }, packs: [] });
    expect(sink.requests).toEqual(['POST /api/objects/missing', 'POST /api/objects/batch', 'POST /api/jobs']);
  });

  it('100,000 small files are two packs, and too many for a default working directory', async () => {
    const folder = await folderWith({ 'in/': '' });
    for (const id of NUMBERS) writeFileSync(path.join(folder, 'in', id), id);
    const sink = await submit(folder, '--each', 'in/*');
    // A pack ends at a file that is chosen by the hash of its name and size.
    const packs = [NUMBERS.slice(0, 86_633), NUMBERS.slice(86_633)].map((files) => ({ sha256: sha256Of(files.join('')) }));
    expect(tableIn(sink)).toMatchObject({ count: ROWS, packs });
    // The only bundle is that of the stand-ins, and so many files get none.
    expect(sink.specs[0]?.bundles?.map(({ object }) => object.size < 1000)).toEqual([true]);
    expect(await runCorpgrid(['run', '--watch', 'off', '--', 'ls'], sink.env, folder)).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(
        /--workdir: the default working directory .* has more than 10,000 files\n {2}fix: .*--workdir \./,
      ) as string,
    });
  });

  it('a file of 2 GiB is sent as the input of a shard and as a shared input', async () => {
    const folder = await folderWith({ big: '' });
    truncateSync(path.join(folder, 'big'), 2 * GIB);
    // `head -c 2G /dev/zero | sha256sum`
    const sha256 = 'a7c744c13cc101ed66c29f672f92455547889cc586ce6d44fe76ae824958ea51';
    expect(tableIn(await submit(folder, '--each', 'big'))?.packs).toEqual([{ sha256, size: 2 * GIB }]);
    expect((await submit(folder, '--input', 'big')).specs[0]?.bundles?.[0]?.object.size).toBeGreaterThan(2 * GIB);
  });

  it('a JSONL file that is larger than the longest string is sent whole', async () => {
    const folder = await folderWith({ 'a.jsonl': '' });
    const lines = NUMBERS.slice(0, 1000).map((id) => JSON.stringify({ id, text: 'x'.repeat(5526) }));
    for (let n = 0; n < 100; n++) appendFileSync(path.join(folder, 'a.jsonl'), `${lines.join('\n')}\n`);
    const table = tableIn(await submit(folder, '--no-workdir', '--jsonl', 'a.jsonl'));
    expect([table?.count, table?.packs.reduce((sum, { size }) => sum + size, 0)]).toEqual([ROWS, 100 * `${lines.join('\n')}\n`.length]);
  });

  it('more than a million rows are refused', async () => {
    const ended = await runCorpgrid(
      ['run', '--csv', 'a.csv', '--', 'echo', '{id}'],
      {},
      await folderWith({ 'a.csv': `id\n${'1\n'.repeat(1_000_001)}` }),
    );
    expect(ended).toMatchObject({ code: 2, stderr: expect.stringContaining('--csv: a.csv has more than 1,000,000 rows') as string });
  });
});

describe('`run`', () => {
  it.each([
    ['there is no command after --', ['echo', 'hello']],
    ['the command comes after --', ['ls', '-l']],
    ['unexpected before --: b.txt', ['--output', 'a.txt', 'b.txt', '--', 'ls']],
    ['can be given only once', ['--csv', 'a.csv', '--csv', 'b.csv', '--', 'ls']],
    ['--no-wait: cannot be combined with --local', ['--local', '--no-wait', '--', 'ls']],
    ['--out: ', ['--out', 'a.txt/sub', '--', 'ls']],
    ['a.txt is not a folder', ['--out', 'a.txt', '--', 'ls']],
    ['--input: gone does not exist\n  fix: check the path', ['--input', 'gone', '--', 'ls']],
    ['--csv: line 2 of a.csv has 3 fields', ['--csv', 'a.csv', '--', 'echo', '{a}']],
  ])('exits with 2 and sends nothing: %s', async (message, args) => {
    const { env, requests } = await uploadSink();
    const files = { 'a.txt': '', 'a.csv': 'a,b\n1,2,3\n' };
    const ended = await runCorpgrid(['run', ...args], env, await folderWith(files));
    expect([ended, requests]).toEqual([{ code: 2, stdout: '', stderr: expect.stringContaining(message) as string }, []]);
  });

  it('needs one request for an array without files', async () => {
    expect((await submit(await folderWith({}), '--array', '1-2000')).requests).toEqual(['POST /api/jobs']);
  });

  it('accepts a pattern that the shell has expanded', async () => {
    const { env, specs } = await uploadSink();
    const folder = await folderWith({ a: '1', b: '2' });
    const { stderr } = await runCorpgrid(['run', '--each', 'a', 'b', '--no-wait', '--json', '--', 'cat', '{file}'], env, folder);
    expect([specs[0]?.shards, stderr]).toMatchObject([{ table: { count: 2 } }, expect.stringContaining('probably from your shell')]);
  });

  it('exits with 130 at Ctrl-C while it packs, and leaves no temporary file', async () => {
    const [folder, temporary] = [await folderWith({}), await temporaryFolder('temporary')];
    const { env, requests } = await uploadSink();
    // The rows come from a program that never ends, so packing cannot finish first.
    const rows = `exec "$0" "$1" run --jsonl <(while printf '"%09000d"\\n' 1; do :; done) -- cat`;
    const child = spawn('bash', ['-c', rows, process.execPath, CORPGRID], {
      cwd: folder,
      env: { ...process.env, ...env, TMPDIR: temporary },
    });
    let stderr = '';
    child.stderr.on('data', (chunk: Buffer) => void (stderr += chunk.toString()));
    await expect.poll(() => stderr).toMatch(/reading .*: (\d{3}|[\d,]{5,}) rows/);
    child.kill('SIGINT');
    expect(await once(child, 'close')).toEqual([130, null]);
    expect([readdirSync(temporary), requests]).toEqual([[], []]);
  });
});
