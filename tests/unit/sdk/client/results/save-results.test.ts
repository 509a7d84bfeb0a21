import { mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import type { ShardReport } from '#contract/api/shard-reports.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { jsonArrayLines, readJsonArray } from '#sdk/client/results/json-array-file.ts';
import { saveResults } from '#sdk/client/results/save-results.ts';
import { entriesOf, type Files, fileSetOf, readFiles, uncheckedFileSet, writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

function reportOf(bytes: Buffer, shard: number, outputPatterns: string[] | undefined): ShardReport {
  const usage = { exitCode: 0, seconds: 1.5, peakMemoryBytes: 1024, progress: 1, reason: null };
  const output = { sha256: sha256Hex(bytes), size: bytes.length };
  const known = { shard, state: 'sealed', input: { file: `in/${shard}` }, device: 'dev-0000000001', deviceName: 'desk' } as const;
  return { ...known, ...usage, output, outputBase64: bytes.toString('base64'), ...(outputPatterns && { outputPatterns }) };
}

const saveReports = (folder: string, reports: ShardReport[], job = 'first') =>
  saveResults(folder, { job, mergeShard: null, pages: [reports], open: () => Promise.reject(new Error('all outputs are small')) });
const save = (folder: string, shards: Files[], job?: string) =>
  saveReports(
    folder,
    shards.map((files, n) => reportOf(fileSetOf(files), n, ['**'])),
    job,
  );

it('keeps names, and puts only colliding paths below a folder per shard', async () => {
  const folder = await temporaryFolder('results');
  const saved = await save(folder, [
    { 'small/a.mp4': 'a', 'log.txt': '0', x: 'file' },
    { 'small/b.mp4': 'b', 'log.txt': '1', 'x/y': 'inner', 'shards.json': 'forged' },
    {},
  ]);
  expect(saved).toEqual({ outputs: 3, missing: 0, files: 7, relocated: 5, empty: 1, replaced: null });
  expect(await readFiles(folder)).toEqual({
    'small/a.mp4': 'a',
    'small/b.mp4': 'b',
    'shard-000000/log.txt': '0',
    'shard-000000/x': 'file',
    'shard-000001/log.txt': '1',
    'shard-000001/x/y': 'inner',
    'shard-000001/shards.json': 'forged',
  });
  const [first] = JSON.parse(await readFile(path.join(folder, 'shards.json'), 'utf8')) as unknown[];
  expect(first).toMatchObject({ shard: 0, input: { file: 'in/0' }, exitCode: 0, deviceName: 'desk', seconds: 1.5, peakMemoryBytes: 1024 });
});

it('replaces its own files, and neither a file of the user nor one that the user has edited', async () => {
  const folder = await temporaryFolder('results');
  await writeFiles(folder, { mine: 'mine' });
  await save(folder, [{ 'old/stale': '1', edited: '1', again: '1', mine: 'theirs' }]);
  await writeFile(path.join(folder, 'edited'), '!');
  expect(await save(folder, [{ again: '2', edited: '2' }], 'second')).toMatchObject({ replaced: 'first', relocated: 1 });
  expect(await readFiles(folder)).toEqual({ mine: 'mine', edited: '!', again: '2', 'shard-000000/edited': '2' });
  expect(await readdir(folder)).not.toContain('old');
});

it('replaces its own results after a path of the greatest depth went below the folder of its shard', async () => {
  const folder = await temporaryFolder('results');
  const deep = { [`${'d/'.repeat(63)}file`]: 'x' };
  await save(folder, [deep, deep]);
  await save(folder, [{ next: '2' }], 'second');
  expect(await readFiles(folder)).toEqual({ next: '2' });
});

it('follows no link in the folder, when it writes or when it deletes', async () => {
  const [folder, outside] = [await temporaryFolder('results'), await temporaryFolder('outside')];
  await writeFiles(outside, { file: 'kept' });
  await symlink(outside, path.join(folder, 'dir'));
  await symlink(path.join(outside, 'file'), path.join(folder, 'file'));
  const listed = entriesOf({ 'dir/file': 'kept' }).map((entry) => ({ ...entry, savedAs: entry.path }));
  await writeFile(path.join(folder, 'shards.json'), JSON.stringify([{ job: 'earlier', shard: 0, files: listed }]));
  await save(folder, [{ 'dir/file': 'new', file: 'new' }]);
  await symlink(outside, path.join(folder, 'shard-000001'));
  await expect(save(folder, [{ same: '0' }, { same: '1' }])).rejects.toThrow('shard-000001/same exists and was not written by CorpGrid');
  expect(await readFiles(outside)).toEqual({ file: 'kept' });
  expect(await readFile(path.join(folder, 'shard-000000/dir/file'), 'utf8')).toBe('new');
});

it.each(['shard-000000', 'shards.json', 'receipts.json'])('refuses to replace a foreign %s', async (name) => {
  const folder = await temporaryFolder('results');
  await writeFile(path.join(folder, name), '{"mine":true}');
  await expect(saveReports(folder, [reportOf(Buffer.from('out'), 0, undefined)])).rejects.toMatchObject({
    code: 'BAD_REQUEST',
    path: '--out',
  });
  expect(await readdir(folder)).toEqual([name]);
  expect(await readFile(path.join(folder, name), 'utf8')).toBe('{"mine":true}');
});

const entry = (name: string) => ({ ...entriesOf({ a: 'x' })[0], path: name });

it.each([
  ['contains ".."', uncheckedFileSet([entry('../escaped')], 'x')],
  ['backslash', uncheckedFileSet([entry('out/..\\..\\x')], 'x')],
  ['not a regular file', uncheckedFileSet([{ type: 'link', path: 'out/a', target: '.' }])],
  ['matches none of the declared outputs', fileSetOf({ '.git/hooks/pre-commit': 'x' })],
  ['do not match their SHA-256', uncheckedFileSet([entry('out/a')], 'y')],
])('writes nothing when a device sends an output that %s', async (message, bytes) => {
  const folder = path.join(await temporaryFolder('results'), 'inner');
  await mkdir(folder);
  await expect(saveReports(folder, [reportOf(fileSetOf({ 'out/good': '' }), 0, ['out/*']), reportOf(bytes, 1, ['out/*'])])).rejects.toThrow(
    message,
  );
  expect(await readdir(path.dirname(folder), { recursive: true })).toEqual(['inner']);
});

it('refuses an output that is not the one that was signed', async () => {
  const damaged = { ...reportOf(Buffer.from('good'), 0, undefined), outputBase64: Buffer.from('gooe').toString('base64') };
  await expect(saveReports(await temporaryFolder('results'), [damaged])).rejects.toThrow(
    'does not have the SHA-256 that its devices signed',
  );
});

it('reads a large array line by line, whatever its strings contain, and notices that it was cut off', async () => {
  const file = path.join(await temporaryFolder('array'), 'array.json');
  const elements = Array.from({ length: 3_000 }, (_, n) => ({ n, text: 'x\n\u2028\u2029'.repeat(200) }));
  const text = [...jsonArrayLines(elements)].join('');
  await writeFile(file, text);
  expect(await Array.fromAsync(readJsonArray(file))).toEqual(JSON.parse(text));
  await writeFile(file, text.slice(0, -3));
  await expect(Array.fromAsync(readJsonArray(file))).rejects.toThrow(SyntaxError);
});
