import { Readable } from 'node:stream';

import { expect, it } from 'vitest';

import type { ShardReport } from '#contract/api/shard-reports.ts';
import { OUTPUT_PAGE_FILES } from '#contract/data/output-files.ts';
import { HEAD_BYTES, outputFilesPage } from '#gateway/tables/output-files.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { fileSetOf } from '#tests/support/file-sets.ts';

const lost = (): Promise<null> => Promise.resolve(null);

function reportOf(shard: number, bytes: Buffer, more: Partial<ShardReport> = {}): ShardReport {
  const output = { sha256: sha256Hex(bytes), size: bytes.length };
  return { shard, input: { file: 'in' }, output, outputBase64: bytes.toString('base64'), outputPatterns: ['*'], ...more } as ShardReport;
}

it('lists where each file is, and names the shards whose files cannot be listed', async () => {
  const set = fileSetOf({ a: 'one', b: 'second' });
  const reports = [
    reportOf(0, set),
    reportOf(1, set, { output: null }),
    reportOf(2, set, { outputBase64: undefined }),
    reportOf(3, Buffer.from('no file set')),
  ];
  const { shards, next } = await outputFilesPage(reports, 5, lost);
  expect(shards[0].files.map(({ offset, size }) => set.toString('utf8', offset, offset + size))).toEqual(['one', 'second']);
  expect(shards.slice(1)).toMatchObject([
    { shard: 2, problem: 'the result is missing from the store' },
    { shard: 3, problem: expect.stringContaining('refused') },
  ]);
  expect(next).toBe(4);
});

it('reads only the start of a stored output', async () => {
  const set = fileSetOf({ 'large.png': 'x'.repeat(10 * HEAD_BYTES) });
  const ranges: unknown[] = [];
  const page = await outputFilesPage([reportOf(0, set, { outputBase64: undefined })], 1, (_output, range) => {
    ranges.push(range);
    return Promise.resolve(Readable.from([set.subarray(range?.first, (range?.last ?? Infinity) + 1)]));
  });
  expect(page.shards[0].files).toMatchObject([{ path: 'large.png', size: 10 * HEAD_BYTES }]);
  expect(ranges).toEqual([{ first: 0, last: HEAD_BYTES - 1 }]);
});

it.each([
  [OUTPUT_PAGE_FILES - 1, null],
  [OUTPUT_PAGE_FILES, 1],
])('continues after a shard of %i files at %s', async (count, next) => {
  const set = fileSetOf(Object.fromEntries(Array.from({ length: count }, (_, n) => [`f${n}`, ''])));
  const reports = [reportOf(0, set), reportOf(1, fileSetOf({ last: '' }))];
  expect(await outputFilesPage(reports, 2, lost)).toMatchObject({ next });
});
