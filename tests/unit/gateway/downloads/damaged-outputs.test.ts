import { readFile, writeFile } from 'node:fs/promises';

import { entriesSync } from 'tar';
import { describe, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { type ArchiveSource, ResultsArchive } from '#gateway/downloads/results-archive.ts';
import { encodeListing } from '#runtime/files/file-set.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { openDiskObjects } from '#runtime/objects/disk-objects.ts';
import { objectFile } from '#runtime/objects/disk-reader.ts';
import { MAX_BUFFERED_BYTES, withVerifiedReads } from '#runtime/objects/verified-reads.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** A file set of this size with the files `a` and `b`. `a` has nearly all bytes. */
function fileSetOf(size: number): Buffer {
  const encode = (bytesOfA: number): Buffer => {
    const files = Object.entries({ a: Buffer.alloc(bytesOfA, 'a'), b: Buffer.alloc(200_000, 'b') });
    const listing = encodeListing(
      files.map(([path, bytes]) => ({ type: 'file', path, size: bytes.length, sha256: sha256Hex(bytes), executable: false })),
    );
    return Buffer.concat([listing, ...files.map(([, bytes]) => bytes)]);
  };
  return encode(2 * size - encode(size).length);
}

/** The files in the first archive of a job. Shard 0 has this output, of which the store has changed one byte, and shard 1 prints `ok`. */
async function firstArchive(bytes: Buffer, damagedAt: number | null, outputPatterns?: string[]): Promise<Record<string, string>> {
  const folder = await temporaryFolder('archive');
  const disk = await openDiskObjects({ folder, secret: Buffer.alloc(32), baseUrl: () => '', clock: realHost().clock, onDefect() {} });
  const output = await disk.put(bytes);
  if (damagedAt !== null) {
    const file = objectFile(folder, output.sha256);
    await writeFile(file, (await readFile(file)).fill(0xff, damagedAt, damagedAt + 1));
  }
  const reports = [
    { shard: 0, input: {}, output, outputPatterns },
    { shard: 1, input: {}, output: await disk.put(Buffer.from('ok')) },
  ];
  const jobs = { shardReports: async () => reports, receipts: async () => [] };
  const job = { id: 'job', name: 'job', state: 'done', shards: 2, reasons: [], hasOutputs: outputPatterns !== undefined };
  const chunks: Buffer[] = [];
  await new ResultsArchive(
    { jobs, objects: withVerifiedReads(disk, { error() {} }) } as unknown as ArchiveSource,
    job as unknown as JobSummary,
    async (chunk) => void chunks.push(Buffer.from(chunk)),
  ).write();
  return Object.fromEntries(Array.from(entriesSync(chunks), (entry) => [entry.path.slice('job-results/'.length), entry.text()]));
}

describe.each([MAX_BUFFERED_BYTES, MAX_BUFFERED_BYTES + 1])('the first archive with an output of %i bytes', (size) => {
  it.each([
    ['printed text', Buffer.alloc(size), 0, undefined],
    ['the listing of declared files', fileSetOf(size), 0, ['*']],
    ['the first declared file', fileSetOf(size), 10_000, ['*']],
    ['the last declared file', fileSetOf(size), size - 1, ['*']],
  ])('does not break at damage in %s, and names the shard', async (_, bytes, damagedAt, patterns) => {
    expect(bytes.length).toBe(size);
    const files = await firstArchive(bytes, damagedAt, patterns);
    expect(Object.keys(files)).toEqual(['shard-000001', 'shards.json', 'partial.json']);
    expect(JSON.parse(files['partial.json'] ?? '')).toMatchObject({ missing: [0] });
  });

  it('has its files if it is intact', async () => {
    const files = await firstArchive(fileSetOf(size), null, ['*']);
    expect(Object.keys(files)).toEqual(['a', 'b', 'shard-000001', 'shards.json', 'receipts.json']);
  });
});
