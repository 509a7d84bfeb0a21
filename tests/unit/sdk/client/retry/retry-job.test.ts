import { randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { Readable } from 'node:stream';

import { describe, expect, it } from 'vitest';

import { readJobFiles } from '#actors/job/views/job-files.ts';
import type { RetryChanges } from '#contract/api/retry.ts';
import type { ObjectReader } from '#runtime/objects/objects.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { rememberOrigin } from '#sdk/client/missed/job-misses.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { retryJob } from '#sdk/client/retry/retry-job.ts';
import { folderWith, packIn, rowsOf } from '#tests/support/packed-jobs.ts';
import { valueOf } from '#tests/support/thresholds/table.ts';

/** Lists the job as a coordinator does. The function that it returns writes files, and retries the job against a grid that has every object. */
async function failed(folder: string, packed: PackedJob, steps: readonly object[] = []) {
  const open = (sha256: string) =>
    Promise.resolve({ stream: Readable.from(packed.objects.find(({ ref }) => ref.sha256 === sha256)?.open() ?? []) });
  const files = await readJobFiles({ open } as unknown as ObjectReader, packed.spec);
  const rows = files.table === undefined ? [] : await rowsOf(packed);
  const job = { id: packed.id, name: 'job', state: 'failed', shards: rows.length, module: packed.spec.module };
  return async (update: boolean, written: Record<string, string> = {}) => {
    for (const [name, text] of Object.entries(written)) writeFileSync(path.join(folder, name), text);
    let changes: RetryChanges = {};
    const client = {
      job: () => Promise.resolve(job),
      jobFiles: () => Promise.resolve(files),
      pipeline: () => Promise.resolve([job, ...steps]),
      jobInput: async () => new Response(rows.map((row) => `${JSON.stringify({ ...row, input: undefined })}\n`).join('')),
      batchTransport: async () => ({ askMissing: async () => ({ missing: [] }) }),
      retry(...args: [string, string, boolean, RetryChanges]) {
        changes = args[3];
        return Promise.resolve(job);
      },
    } as unknown as GridClient;
    const { notes } = await retryJob(client, job.id, { id: randomUUID(), failed: true, update, folder });
    return { notes: notes.join('\n'), changes };
  };
}

describe('retryJob', () => {
  it('says that the standard input stays', async () => {
    const folder = await folderWith({ 'data.txt': 'old' });
    const retry = await failed(folder, await packIn(folder, { run: 'cat', stdin: 'data.txt' }));
    expect((await retry(true, { 'data.txt': 'new' })).notes).toContain('as submitted: the standard input;');
    expect((await retry(false)).notes).toContain('only a new job changes the standard input');
  });

  it.each([
    [0, 'as they were submitted (since then: a.sh changed); for the present ones'],
    [1, 'as they were submitted; for the present ones'],
  ])('says that it uses the old files at %i bytes above what it compares', async (excess, note) => {
    const folder = await folderWith({ 'a.sh': 'old' });
    const packed = await packIn(folder, { run: 'sh a.sh' });
    const size = valueOf('sdk/client/retry/retry-job.ts', 'MAX_COMPARED_BYTES') + excess;
    const bundles = packed.spec.bundles?.map((bundle) => ({ ...bundle, object: { ...bundle.object, size } }));
    const retry = await failed(folder, { ...packed, spec: { ...packed.spec, bundles } });
    const { notes, changes } = await retry(false, { 'a.sh': 'new' });
    expect(notes).toContain(note);
    expect(changes.bundles).toBeUndefined();
  });

  it('names what an update leaves out', async () => {
    const folder = await folderWith({ 'a.sh': '' });
    const retry = await failed(folder, await packIn(folder, { run: 'sh a.sh' }));
    expect((await retry(true, { '.notes': '' })).notes).toMatch(/left out: .*\.notes/);
  });

  it('does not send what the job excludes', async () => {
    const folder = await folderWith({ 'a.sh': '', 'b.raw': '' });
    const retry = await failed(folder, await packIn(folder, { run: 'sh a.sh', exclude: '*.raw' }));
    expect((await retry(true, { 'c.raw': '' })).notes).toContain('the present files are the same');
  });

  it('does not take the unchanged inputs of a build tool for changed ones', async () => {
    const folder = await folderWith({ Makefile: '', 'a.c': 'a', 'b.c': 'b' });
    const packed = await packIn(folder, { run: 'make {stem}', shards: { each: '*.c' } });
    expect((await rowsOf(packed))[0]).toHaveProperty('timeOrder');
    const { notes, changes } = await (await failed(folder, packed))(true);
    expect([notes, changes.table]).toEqual([expect.stringMatching(/^the present files are the same/), undefined]);
  });

  it('does not report the files of other steps as added', async () => {
    const folder = await folderWith({ 'a.sh': 'a', 'b.sh': 'b' });
    const jobs = { a: { run: 'sh a.sh', outputs: ['x'] }, b: { run: 'sh b.sh', from: ['a'] } };
    const retry = await failed(folder, await packIn(folder, JSON.stringify({ version: 1, jobs })), [{ from: [randomUUID()] }]);
    expect((await retry(false)).notes).toBe('');
    expect((await retry(false, { 'b.sh': 'new' })).notes).toContain('(since then: b.sh changed)');
  });

  it.each([
    ['was in the working directory', 'data/n', {}],
    ['has other files', 'data/sample', { workdir: false }],
  ])('does not replace an outside input with a namesake that %s', async (_, sample, fields) => {
    const [folder, outside] = [await folderWith({ [sample]: 'sample' }), await folderWith({ 'data/n': 'real' })];
    const packed = await packIn(folder, { run: 'true', inputs: [path.join(outside, 'data')], ...fields });
    const { notes, changes } = await (await failed(folder, packed))(true);
    expect(changes.bundles).toEqual(packed.spec.bundles);
    expect(notes).toContain('as submitted: the input data/n (');
  });

  it('does not replace outside shard files with namesakes in the working directory', async () => {
    const [folder, outside] = [await folderWith({ 'data/n': 'sample' }), await folderWith({ 'data/n': 'real' })];
    const packed = await packIn(folder, { run: 'cat {file}', shards: { each: [path.join(outside, 'data/*')] } });
    const { notes, changes } = await (await failed(folder, packed))(true);
    expect(changes.table).toBeUndefined();
    expect(notes).toContain('as submitted: the input files of the shards (this folder has other files');
  });

  it('warns of an input that it replaces, and of new files beside it that it does not send', async () => {
    const folder = await folderWith({ 'lib/a.py': 'old' });
    const retry = await failed(folder, await packIn(folder, { run: 'true', inputs: ['lib'], workdir: false }));
    expect((await retry(true)).notes).toBe('the present files are the same as those of the job');
    const { notes } = await retry(true, { 'lib/a.py': 'new', 'lib/b.py': '' });
    expect(notes).toContain('replace the input lib/a.py; if you submitted them from outside');
    expect(notes).toContain('not sent: lib/b.py;');
  });

  it.each([
    ['lib', true],
    ['lib/a.py', false],
  ])('sends the input %s as it was given, without a warning, where the job was submitted', async (input, sendsNew) => {
    const folder = await folderWith({ 'lib/a.py': 'old' });
    const packed = await packIn(folder, { run: 'true', inputs: [input], workdir: false });
    rememberOrigin(packed.id, packed.origin);
    const { notes } = await (await failed(folder, packed))(true, { 'lib/a.py': 'new', 'lib/b.py': '' });
    expect(notes).toContain('lib/a.py changed');
    expect(notes).not.toContain('submit a new job');
    expect(notes.includes('lib/b.py')).toBe(sendsNew);
  });
});
