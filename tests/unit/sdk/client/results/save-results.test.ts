import { spawnSync } from 'node:child_process';
import { mkdir, readdir, readFile, readlink, stat, symlink, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { ShardReport } from '#contract/api/shard-reports.ts';
import type { ResultEntry } from '#runtime/files/file-entry.ts';
import { sortEntries } from '#runtime/files/file-set.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { downloadedIn } from '#sdk/client/results/downloaded-paths.ts';
import { readJsonArray } from '#sdk/client/results/json-array-file.ts';
import { saveResults } from '#sdk/client/results/save-results.ts';
import { Staging } from '#sdk/client/results/staging.ts';
import { writeJsonArray } from '#sdk/client/results/write-json-array.ts';
import { entriesOf, type Files, fileSetOf, readFiles, uncheckedFileSet, writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

function reportOf(bytes: Buffer, shard: number, outputPatterns: string[] | undefined): ShardReport {
  const usage = { exitCode: 0, seconds: 1.5, peakMemoryBytes: 1024, progress: 1, reason: null };
  const output = { sha256: sha256Hex(bytes), size: bytes.length };
  const known = { shard, state: 'sealed', input: { file: `in/${shard}` }, device: 'dev-0000000001', deviceName: 'desk' } as const;
  return { ...known, ...usage, output, outputBase64: bytes.toString('base64'), ...(outputPatterns && { outputPatterns }) };
}

/** The files without the client's hidden records. */
const visibleFiles = async (folder: string) =>
  Object.fromEntries(Object.entries(await readFiles(folder)).filter(([name]) => !name.startsWith('.corpgrid-')));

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
    shards.map((files, n) => reportOf(fileSetOf(files), n, ['.'])),
    job,
  );

it('keeps names, and puts only colliding paths below a folder per shard', async () => {
  const folder = await temporaryFolder('results');
  const saved = await save(folder, [
    { 'small/a.mp4': 'a', 'log.txt': '0', x: 'file' },
    { 'small/b.mp4': 'b', 'log.txt': '1', 'x/y': 'inner', 'shards.json': 'forged' },
    {},
  ]);
  expect(saved).toEqual({ outputs: 3, missing: 0, files: 7, relocated: 5, empty: 1, emptyShards: 'shard 2 (in/2)' });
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

it('moves a replaced output aside if the grid no longer has its job, unless it writes the same again', async () => {
  const folder = await temporaryFolder('results');
  await save(folder, [{ january: '1', total: '1', legend: 'same' }], 'deleted');
  const saved = await save(folder, [{ february: '2', total: '2', legend: 'same' }], 'second');
  expect(saved).toMatchObject({ movedFolders: [path.join(folder, 'job-deleted')] });
  expect(await visibleFiles(folder)).toEqual({
    february: '2',
    total: '2',
    legend: 'same',
    january: '1',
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

it('replaces only the paths that it writes, and moves a file of the user and an edited one aside', async () => {
  const folder = await temporaryFolder('results');
  await writeFiles(folder, { mine: 'mine', 'folder/mine': 'mine', '.envrc': 'mine' });
  await save(folder, [{ 'old/stays': '1', edited: '1', again: '1', 'tree/a': '1', leaf: '1' }]);
  await writeFile(path.join(folder, 'edited'), '!');
  const files = { again: '2', edited: '2', mine: '2', tree: '2', 'leaf/a': '2' };
  expect(await save(folder, [{ ...files, folder: '2', '.envrc': '2' }], 'second')).toMatchObject({ edited: { files: 2 }, relocated: 2 });
  expect(await visibleFiles(folder)).toEqual({
    ...files,
    'old/stays': '1',
    'replaced-second/edited': '!',
    'replaced-second/mine': 'mine',
    'folder/mine': 'mine',
    '.envrc': 'mine',
    'shard-000000/folder': '2',
    'shard-000000/.envrc': '2',
  });
});

it('creates no repository, and no hidden file beside files of the user', async () => {
  const [own, project] = [await temporaryFolder('results'), await temporaryFolder('project')];
  await writeFiles(project, { 'src/main.c': 'mine' });
  const files = { '.git/config': '1', '.envrc': '2', 'src/.envrc': '3', 'new/.keep': '4' };
  for (const job of ['first', 'second']) for (const folder of [own, project]) await save(folder, [files], job);
  const both = { 'shard-000000/.git/config': '1', 'new/.keep': '4' };
  expect(await readFiles(own)).toEqual({ ...both, '.envrc': '2', 'src/.envrc': '3' });
  expect(await readFiles(project)).toEqual({ ...both, 'shard-000000/.envrc': '2', 'shard-000000/src/.envrc': '3', 'src/main.c': 'mine' });
});

it('keeps the permissions of the user’s folders in a repeated download', async () => {
  const folder = await temporaryFolder('results');
  for (const name of ['again', 'once']) await mkdir(path.join(folder, name), { mode: 0o700 });
  await save(folder, [{ 'again/a': '1', 'once/a': '1' }]);
  await save(folder, [{ 'again/a': '1' }]);
  for (const name of ['again', 'once']) expect((await stat(path.join(folder, name))).mode & 0o777).toBe(0o700);
});

it('keeps no replaced file and no record of a job that has no file left', async () => {
  const folder = await temporaryFolder('results');
  await save(folder, [{ a: '1', b: '1' }]);
  await save(folder, [{ a: '2' }], 'second');
  await save(folder, [{ a: '3', b: '3' }], 'third');
  expect(await readFiles(folder)).toEqual({ a: '3', b: '3' });
});

it('leaves no older result at a path that several shards now write', async () => {
  const folder = await temporaryFolder('results');
  await save(folder, [{ log: 'old' }]);
  await save(folder, [{ log: 'new' }, { log: 'new' }], 'second');
  expect(await readFiles(folder)).toEqual({ 'shard-000000/log': 'new', 'shard-000001/log': 'new' });
});

it('takes over the kept files of version 0.5.0', async () => {
  const folder = await temporaryFolder('results');
  const kept = ['a', 'b'].map((savedAs) => ({ job: 'old', savedAs, sha256: sha256Hex(Buffer.from('1')) }));
  await writeFiles(folder, { a: '1', b: '1', '.corpgrid-kept.json': JSON.stringify(kept), '.corpgrid-inputs': 'old first\n' });
  expect(await save(folder, [{ a: '2' }])).not.toHaveProperty('edited');
  expect(await visibleFiles(folder)).toEqual({ a: '2', b: '1' });
  expect(await downloadedIn(folder)).toEqual([folder]);
});

it('knows which paths hold only what downloads wrote', async () => {
  const folder = await temporaryFolder('results');
  await save(folder, [{ 'whole/a': '1', 'mixed/a': '1', edited: '1' }]);
  await save(folder, [{ new: '2' }], 'second');
  await save(path.join(folder, 'step'), [{ a: '3' }], 'third');
  await writeFiles(folder, { 'mixed/mine': '', edited: '!' });
  await utimes(path.join(folder, 'edited'), 0, 0);
  await utimes(path.join(folder, 'new'), 0, 0);
  const names = (await downloadedIn(folder)).map((location) => path.relative(folder, location));
  expect(names.sort()).toEqual(['.corpgrid-earlier', 'mixed/a', 'new', 'shards.json', 'step', 'whole']);
});

describe('the changed files of a job without declared outputs', () => {
  function changesOf(shard: number, files: Files, others: readonly ResultEntry[] = [], more = {}): ShardReport {
    const regular = entriesOf(files).map((file) => (file.path === 'key' ? { ...file, mode: 0o600 } : file));
    const bytes = uncheckedFileSet(sortEntries([...regular, ...others]), regular.map((file) => files[file.path]).join(''));
    const attachment = { kind: 'files', sha256: sha256Hex(bytes), size: bytes.length, base64: bytes.toString('base64'), ...more } as const;
    return { ...reportOf(Buffer.from('printed'), shard, undefined), attachment };
  }

  it('arrive with their modes, links and empty folders, and deletions are recorded', async () => {
    const folder = await temporaryFolder('results');
    const others: ResultEntry[] = [
      { type: 'folder', path: 'empty' },
      { type: 'folder', path: 'private', mode: 0o700 },
      { type: 'link', path: 'latest', target: 'private/log' },
      { type: 'deleted', path: 'input' },
    ];
    const reports = [changesOf(0, { key: 'k', same: 's', 'private/log': '0' }, others), changesOf(1, { same: 's', 'private/log': '1' })];
    expect(await saveReports(folder, reports)).toMatchObject({ files: 5, relocated: 3, deleted: 1 });
    expect(await readFiles(folder)).toMatchObject({ 'shard-000000': 'printed', same: 's', 'shard-000001.files/private/log': '1' });
    expect(await readlink(path.join(folder, 'shard-000000.files/latest'))).toBe('private/log');
    expect(await readdir(path.join(folder, 'empty'))).toEqual([]);
    expect((await stat(path.join(folder, 'key'))).mode & 0o777).toBe(0o600);
    expect((await stat(path.join(folder, 'shard-000000.files/private'))).mode & 0o777).toBe(0o700);
    expect(JSON.parse(await readFile(path.join(folder, 'shards.json'), 'utf8'))[0].deleted).toEqual(['input']);
  });

  it('arrive below unverified/ if the votes differ', async () => {
    const folder = await temporaryFolder('results');
    await saveReports(folder, [changesOf(0, { b: 'old' })], 'earlier');
    const reports = [changesOf(0, { a: '0', b: '0' }, [], { unverified: true }), changesOf(1, { a: '1', 'unverified/a': '1' })];
    expect(await saveReports(folder, reports)).toMatchObject({ unverified: 2 });
    expect(await readdir(folder)).not.toContain('b');
    expect(await readFiles(folder)).toMatchObject({ 'unverified/a': '0', a: '1', 'shard-000001.files/unverified/a': '1' });
  });

  it('do not delete a file of the user for a link whose target is its hash', async () => {
    const folder = await temporaryFolder('results');
    await writeFiles(folder, { notes: 'mine' });
    await saveReports(folder, [changesOf(0, {}, [{ type: 'link', path: 'notes', target: sha256Hex(Buffer.from('mine')) }])]);
    expect(await readFile(path.join(folder, 'replaced-first/notes'), 'utf8')).toBe('mine');
  });

  it('are not written through the link of another shard or of an earlier job', async () => {
    const folder = await temporaryFolder('results');
    await saveReports(folder, [changesOf(0, {}, [{ type: 'link', path: 'old', target: '.' }])]);
    const reports = [changesOf(0, {}, [{ type: 'link', path: 'd', target: '.' }]), changesOf(1, { 'd/a': '1', 'old/b': '2' })];
    await saveReports(folder, reports, 'second');
    expect((await readdir(folder)).filter((name) => !name.startsWith('shard'))).toEqual(['old']);
    expect(await readdir(path.join(folder, 'old'))).toEqual(['b']);
  });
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
  expect(await visibleFiles(folder)).toEqual({
    notes: 'batch',
    [`session-first/${below}notes`]: 'monday',
    [below === '' ? 'session-second/notes' : `${below}notes`]: 'tuesday',
    [`${below}model`]: 'weights',
    [`${below}best`]: 'weights',
  });
});

it.each(['accepted', 'failed'])('stops between the files of one %s shard when it is interrupted, and places none', async (kind) => {
  const folder = await temporaryFolder('results');
  const bytes = fileSetOf({ a: '1', b: '2' });
  const { outputBase64: _, ...report } = reportOf(bytes, 0, ['.']);
  const stop = new AbortController();
  const staging = new Staging(folder);
  async function* open() {
    stop.abort(new Error('interrupted'));
    yield bytes;
  }
  const staged =
    kind === 'accepted'
      ? staging.add([report], async () => open(), { signal: stop.signal })
      : staging.addFailed([{ ...report, output: null, failedOutput: report.output ?? undefined }], async () => open(), stop.signal);
  await expect(staged).rejects.toThrow('interrupted');
  expect(await readFiles(folder)).toEqual({});
  await staging.remove();
});

it('does not overwrite a file that is edited during the download', async () => {
  const folder = await temporaryFolder('results');
  await save(folder, [{ notes: '1' }]);
  async function* pages() {
    await writeFile(path.join(folder, 'notes'), 'edited');
    yield [reportOf(fileSetOf({ notes: '2' }), 0, ['**'])];
  }
  await saveResults(folder, { job: 'second', mergeShard: null, pages: pages(), open: () => Promise.reject(new Error('small')) });
  expect(await readFiles(folder)).toEqual({ notes: '2', 'replaced-second/notes': 'edited' });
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

it('reads its own records after a path of the greatest depth went below the folder of its shard', async () => {
  const folder = await temporaryFolder('results');
  const deep = { [`${'d/'.repeat(63)}file`]: 'x' };
  await save(folder, [deep, deep]);
  await save(folder, [{ next: '2' }], 'second');
  expect(await readFiles(folder)).toMatchObject({ next: '2' });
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
  await expect(save(folder, [{ same: '0' }, { same: '1' }], 'second')).rejects.toThrow(
    'shard-000001/same exists and was not written by CorpGrid',
  );
  expect(await readFiles(outside)).toEqual({ file: 'kept' });
  expect(await readFile(path.join(folder, 'shard-000000/dir/file'), 'utf8')).toBe('new');
});

it.each(['shards.json', 'receipts.json'])('refuses to replace a foreign %s', async (name) => {
  const folder = await temporaryFolder('results');
  await writeFile(path.join(folder, name), '{"mine":true}');
  await expect(saveReports(folder, [reportOf(Buffer.from('out'), 0, undefined)])).rejects.toMatchObject({
    code: 'BAD_REQUEST',
    path: undefined,
    fix: expect.not.stringContaining('JOB'),
  });
  expect(await readdir(folder)).toEqual([name]);
  expect(await readFile(path.join(folder, name), 'utf8')).toBe('{"mine":true}');
});

const entry = (name: string) => ({ ...entriesOf({ a: 'x' })[0], path: name });

it.each([
  ['contains ".."', uncheckedFileSet([entry('../escaped')], 'x')],
  ['backslash', uncheckedFileSet([entry('out/..\\..\\x')], 'x')],
  ['outside the folder', uncheckedFileSet([{ type: 'link', path: 'out/a', target: '../..' }])],
  ['below a file or a link', uncheckedFileSet([{ type: 'link', path: 'out/a', target: '.' }, entry('out/a/b')], 'x')],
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
  await writeJsonArray(file, elements);
  const text = await readFile(file, 'utf8');
  expect(JSON.parse(text)).toEqual(elements);
  expect(await Array.fromAsync(readJsonArray(file))).toEqual(JSON.parse(text));
  await writeFile(file, text.slice(0, -3));
  await expect(Array.fromAsync(readJsonArray(file))).rejects.toThrow(SyntaxError);
});
