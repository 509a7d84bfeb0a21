import { spawnSync } from 'node:child_process';
import { mkdir, readdir, readFile, symlink, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { ShardReport } from '#contract/api/shard-reports.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { jsonArrayLines, readJsonArray } from '#sdk/client/results/json-array-file.ts';
import { saveResults } from '#sdk/client/results/save-results.ts';
import { Staging } from '#sdk/client/results/staging.ts';
import { protectInputs } from '#sdk/client/results/used-results.ts';
import { entriesOf, type Files, fileSetOf, readFiles, uncheckedFileSet, writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

function reportOf(bytes: Buffer, shard: number, outputPatterns: string[] | undefined): ShardReport {
  const usage = { exitCode: 0, seconds: 1.5, peakMemoryBytes: 1024, progress: 1, reason: null };
  const output = { sha256: sha256Hex(bytes), size: bytes.length };
  const known = { shard, state: 'sealed', input: { file: `in/${shard}` }, device: 'dev-0000000001', deviceName: 'desk' } as const;
  return { ...known, ...usage, output, outputBase64: bytes.toString('base64'), ...(outputPatterns && { outputPatterns }) };
}

const saveReports = (folder: string, reports: ShardReport[], job = 'first') =>
  saveResults(folder, {
    job,
    mergeShard: null,
    isOnGrid: async (other) => other !== 'deleted',
    pages: [reports],
    open: () => Promise.reject(new Error('all outputs are small')),
  });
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
  expect(saved).toEqual({ outputs: 3, missing: 0, files: 7, relocated: 5, empty: 1, emptyShards: 'shard 2 (in/2)', replaced: null });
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

it('moves the outputs of a job that the grid no longer has aside, unless it writes the same again', async () => {
  const folder = await temporaryFolder('results');
  await save(folder, [{ january: '1', total: '1', legend: 'same' }], 'deleted');
  const saved = await save(folder, [{ february: '2', total: '2', legend: 'same' }], 'second');
  expect(saved).toMatchObject({ replaced: 'deleted', movedFolders: [path.join(folder, 'job-deleted')] });
  expect(await readFiles(folder)).toEqual({
    february: '2',
    total: '2',
    legend: 'same',
    'job-deleted/january': '1',
    'job-deleted/total': '1',
  });
});

it('does not mix two downloads into one folder', async () => {
  const folder = await temporaryFolder('results');
  const filesOf = (job: string) => Object.fromEntries(Array.from({ length: 50 }, (_, n) => [n, job]));
  await Promise.all(['a', 'b', 'c'].map((job) => save(folder, [filesOf(job)], job)));
  const [{ job }] = JSON.parse(await readFile(path.join(folder, 'shards.json'), 'utf8'));
  expect(await readFiles(folder)).toEqual(filesOf(job));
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

it.each([
  ['a result', (report: ShardReport) => ({ ...report, session: true as const }), ''],
  ['a result of version 0.3.0', (report: ShardReport) => ({ ...report, entered: true as const }), ''],
  [
    'failed files',
    (report: ShardReport) => ({ ...report, session: true as const, output: null, failedOutput: report.output ?? undefined }),
    'shard-000000.failed/',
  ],
])('moves the only copy of a session’s file aside, from %s', async (_, asSession, below) => {
  const folder = await temporaryFolder('results');
  const saveSession = (files: Files, job: string) => saveReports(folder, [asSession(reportOf(fileSetOf(files), 0, ['**']))], job);
  await saveSession({ notes: 'monday', model: 'weights' }, 'first');
  expect(await saveSession({ notes: 'tuesday', best: 'weights' }, 'second')).toMatchObject({
    sessionFolders: [path.join(folder, 'session-first')],
  });
  await save(folder, [{}], 'empty');
  await save(folder, [{ notes: 'batch' }], 'batch');
  expect(await readFiles(folder)).toEqual({
    notes: 'batch',
    [`session-first/${below}notes`]: 'monday',
    [`session-second/${below}notes`]: 'tuesday',
    [`session-second/${below}best`]: 'weights',
  });
});

const stdoutOf = (text: string) => [reportOf(Buffer.from(text), 0, undefined)];
const outputsIn = async (folder: string) =>
  Object.keys(await readFiles(folder))
    .filter((name) => !name.startsWith('.'))
    .sort();

it('does not overwrite a standard output that the user has edited', async () => {
  const folder = await temporaryFolder('results');
  await saveReports(folder, stdoutOf('first'));
  await writeFile(path.join(folder, 'shard-000000'), 'annotated');
  await expect(saveReports(folder, stdoutOf('second'), 'second')).rejects.toMatchObject({
    message: expect.stringContaining('shard-000000 was edited'),
    fix: expect.stringContaining('corpgrid results second'),
  });
  expect(await save(folder, [{ other: '' }], 'third')).toMatchObject({ edited: 1 });
  expect(await readFiles(folder)).toEqual({ 'shard-000000': 'annotated', other: '' });
});

it('does not overwrite a file that is edited during the download', async () => {
  const folder = await temporaryFolder('results');
  await save(folder, [{ notes: '1' }]);
  async function* pages() {
    await writeFile(path.join(folder, 'notes'), 'edited');
    yield [reportOf(fileSetOf({ notes: '2' }), 0, ['**'])];
  }
  await saveResults(folder, { job: 'second', mergeShard: null, pages: pages(), open: () => Promise.reject(new Error('small')) });
  expect(await readFiles(folder)).toEqual({ notes: 'edited', 'shard-000000/notes': '2' });
});

describe('steps that share a results folder', () => {
  async function afterTwoSteps() {
    const folder = await temporaryFolder('results');
    await save(folder, [{ 'parts/a': '1', 'parts/b': '2' }], 'split');
    await protectInputs([path.join(folder, 'parts/a')], ['sum', 'program']);
    expect(await save(folder, [{ 'a.sum': '1' }], 'sum')).toMatchObject({
      replaced: null,
      kept: { job: 'split', files: 2, reason: 'inputs' },
    });
    return folder;
  }

  it('keep the files of all steps before them', async () => {
    const folder = await afterTwoSteps();
    await protectInputs([path.join(folder, 'a.sum')], ['merge']);
    await save(folder, [{ total: '1' }], 'merge');
    await save(folder, [{ total: '1' }], 'merge');
    expect(await outputsIn(folder)).toEqual(['a.sum', 'parts/a', 'parts/b', 'total']);
  });

  it('replace their own earlier run, also as a retry, and never an input', async () => {
    const folder = await afterTwoSteps();
    const pages = [[reportOf(fileSetOf({ 'b.sum': '2', 'parts/a': 'changed' }), 0, ['**'])]];
    await saveResults(folder, {
      job: 'retry',
      aliases: ['program'],
      isOnGrid: async () => true,
      mergeShard: null,
      pages,
      open: () => Promise.reject(new Error('small')),
    });
    expect(await outputsIn(folder)).toEqual(['b.sum', 'parts/a', 'parts/b', 'shard-000000/parts/a']);
    expect(await readFile(path.join(folder, 'parts/a'), 'utf8')).toBe('1');
  });

  it('leave nothing stale when the first step runs again', async () => {
    const folder = await afterTwoSteps();
    await save(folder, [{ 'parts/a': 'new' }], 'split again');
    expect(await readFiles(folder)).toEqual({ 'parts/a': 'new' });
  });

  it('refuse to write a standard output over an input', async () => {
    const folder = await temporaryFolder('results');
    await saveReports(folder, stdoutOf('input'));
    await protectInputs([path.join(folder, 'shard-000000')], ['second']);
    await expect(saveReports(folder, stdoutOf('output'), 'second')).rejects.toThrow('belongs to the inputs of this job');
    expect(await readFile(path.join(folder, 'shard-000000'), 'utf8')).toBe('input');
  });

  it('are not emptied by a job without files', async () => {
    const folder = await afterTwoSteps();
    expect(await save(folder, [{}], 'empty')).toMatchObject({ kept: { job: 'sum', files: 3, reason: 'no-files' } });
    expect(await outputsIn(folder)).toEqual(['a.sum', 'parts/a', 'parts/b']);
    await save(folder, [{ other: '' }], 'unrelated');
    expect(await readFiles(folder)).toEqual({ other: '' });
  });
});

it('deletes the staging folder of a killed download, and not that of a running one', async () => {
  const folder = await temporaryFolder('results');
  const running = path.basename(await new Staging(folder).folder());
  const { pid } = spawnSync('true');
  const [killed, elsewhere, old] = [
    running.replace(`-${process.pid}-`, `-${pid}-`),
    '.corpgrid-download-other-1-a',
    '.corpgrid-download-b',
  ];
  await writeFiles(folder, { [`${killed}/1`]: '', [`${elsewhere}/1`]: '', [`${old}/1`]: '' });
  await utimes(path.join(folder, old), 0, 0);
  await save(folder, [{}]);
  expect((await readdir(folder)).sort()).toEqual([running, elsewhere, 'shards.json'].sort());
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
