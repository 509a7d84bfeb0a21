import { symlinkSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { processSpecOf } from '#actors/job/attempts/process-spec.ts';
import { readFileSet } from '#runtime/files/file-set.ts';
import { downloadFiles } from '#tests/support/downloaded-results.ts';
import { bundlesOf, folderWith, packIn, refusalOf, rowsOf } from '#tests/support/packed-jobs.ts';

const FILES = { 'in/b/scan.txt': '2', 'in/a/scan.txt': '1', 'in/a/.meta': 'm', 'in/a/sub/x': 'x', 'in/c/': '', 'in/notes.md': 'n' };
const each = (patterns) => ({ run: 'cat {file}/scan.txt', shards: { each: patterns } });

async function setsOf(job) {
  const read = ({ input }) =>
    readFileSet([Buffer.from(input)], async (reader) => {
      for (const entry of reader.entries) if (entry.type === 'file') await Array.fromAsync(reader.contents(entry));
      await reader.finish();
      return reader.entries.map((entry) => `${entry.type} ${entry.path}`);
    });
  return Promise.all((await rowsOf(job)).map(read));
}

describe('one shard for each folder', () => {
  it.each([['in/*/'], [['in/c/', 'in/a/', 'in/b/']]])('sends each folder whole, and to its own shard only: %j', async (patterns) => {
    const job = await packIn(await folderWith(FILES), each(patterns));
    expect(await setsOf(job)).toEqual([
      ['file in/a/.meta', 'file in/a/scan.txt', 'file in/a/sub/x'],
      ['file in/b/scan.txt'],
      ['folder in/c'],
    ]);
    expect(await bundlesOf(job)).toEqual([{ 'in/notes.md': 'n' }]);
    expect(job).toMatchObject({ leftOut: [], bytes: 4 });
    const [row] = await rowsOf(job);
    const order = await processSpecOf(
      job.spec,
      0,
      row,
      { address: async (ref) => ref, addressBundle: async ({ object }) => ({ body: object, readOnly: false }) },
      'tenant',
    );
    expect(order).toMatchObject({ fileSet: { sha256: row.data.sha256 }, env: { CORPGRID_FILE: 'in/a', CORPGRID_NAME: 'a' } });
    expect(order.file).toBeUndefined();
  });

  it('includes the folder at which ** starts', async () => {
    const job = await packIn(await folderWith({ 'in/a': 'a', 'in/sub/b': 'b' }), { run: 'true', shards: { each: 'in/**/' } });
    expect(await setsOf(job)).toEqual([['file in/a', 'file in/sub/b'], ['file in/sub/b']]);
  });

  it('follows a matching link and links to files elsewhere, and skips hidden folders and results', async () => {
    const [folder, other] = [await folderWith({ 'a/x': '', '.git/x': '' }), await folderWith({ 'b/y': 'y' })];
    await downloadFiles(path.join(folder, 'results'), { x: '' });
    symlinkSync(path.join(other, 'b'), path.join(folder, 'b'));
    symlinkSync(path.join(other, 'b/y'), path.join(folder, 'a/raw'));
    symlinkSync('x', path.join(folder, 'a/latest'));
    const job = await packIn(folder, each('*/'));
    expect(await setsOf(job)).toEqual([['link a/latest', 'file a/raw', 'file a/x'], ['file b/y']]);
    expect(job.leftOut.map((entry) => entry.path)).toEqual(['results/']);
  });

  it.each([
    ['in/?', 'no file matches in/?', 'end the pattern with /'],
    ['in/a', 'in/a is not a regular file', "the whole folder, 'in/a/'"],
    ['in/b/*/', 'no folder matches in/b/*/', 'patterns are relative'],
    ['./', './ is not a regular file', "write './*'"],
  ])('explains %s', async (pattern, message, fix) => {
    const error = await refusalOf(packIn(await folderWith(FILES), each(pattern)));
    expect(error).toMatchObject({ path: 'shards.each', message: expect.stringContaining(message), fix: expect.stringContaining(fix) });
  });
});
