import { existsSync, writeFileSync } from 'node:fs';
import { readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { Readable } from 'node:stream';
import { gunzipSync } from 'node:zlib';

import { sql } from 'kysely';
import { expect, it, vi } from 'vitest';

import { privateJobId } from '#contract/jobs/private-job.ts';
import { createPostgresClusterStore } from '#runtime/cluster/postgres/cluster-store.ts';
import { diskReader, objectFile } from '#runtime/objects/disk-reader.ts';
import { MAX_BUFFERED_BYTES, withVerifiedReads } from '#runtime/objects/verified-reads.ts';
import { backUpGrid, type BackupOptions } from '#store/dump/back-up-grid.ts';
import { BACKUP_OBJECTS } from '#store/dump/backup-folder.ts';
import { KEPT_BACKUPS } from '#store/dump/expire-backups.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';
import { damage, DAMAGES } from '#tests/support/damage.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { calm, KEY, opened, usePostgres } from './store-exports.ts';
import { jobId, Scene } from './store-scene.ts';

usePostgres();

async function setUp() {
  const orm = await opened('fresh');
  const store = createPostgresStore(orm);
  const scene = await Scene.open(async () => ({
    store,
    cluster: createPostgresClusterStore(orm.em.fork().getKysely()),
    close: async () => {},
  }));
  const objects = memoryObjects();
  const folder = await temporaryFolder('backups');
  async function addJob(id: string) {
    const input = objects.keep(Buffer.from(id));
    await store.recordObjects([input], 1);
    await scene.runningJob({ shards: { inputs: [input] } }, { id });
    async function remove(): Promise<void> {
      await scene.move(['running'], 'cancelled', id);
      await store.deleteJobs({ ids: [id] }, 1);
      await store.sweepObjects({ before: 2, among: [input.sha256] }, async () => void (await objects.delete(input.sha256)));
    }
    return { ...input, remove, isCopied: async () => (await diskReader(path.join(folder, BACKUP_OBJECTS)).head(input.sha256)) !== null };
  }
  const backUp = (more: Partial<BackupOptions> = {}) => backUpGrid({ orm, objects, folder, key: KEY, at: 99, ...calm, ...more });
  return { db: orm.em.fork().getKysely<unknown>(), store, scene, objects, folder, addJob, backUp };
}

const textOf = async (file = ''): Promise<string> => gunzipSync(await readFile(file)).toString();

it('backups copy only new or damaged objects, leave out recordings, and expire by count', async () => {
  const { folder, addJob, backUp } = await setUp();
  const kept = await addJob(jobId(1));
  const deleted = await addJob(jobId(2));
  const recording = await addJob(privateJobId(jobId(3)));
  const first = await backUp({ at: 2 ** 45 });
  expect(first).toMatchObject({ objects: 2, copiedBytes: 2 * kept.size });
  expect(await textOf(first?.file)).not.toContain(privateJobId(jobId(3)));
  expect(await recording.isCopied()).toBe(false);
  expect((await stat(folder)).mode & 0o777).toBe(0o700);

  await deleted.remove();
  for (let n = 0; n < KEPT_BACKUPS; n++) {
    expect(await deleted.isCopied()).toBe(true);
    const kind = DAMAGES[n];
    if (kind !== undefined) await damage(objectFile(path.join(folder, BACKUP_OBJECTS), kept.sha256), kind);
    expect(await backUp()).toMatchObject({ objects: 1, copiedBytes: kind === undefined ? 0 : kept.size });
  }
  expect([await kept.isCopied(), await deleted.isCopied()]).toEqual([true, false]);
  expect(await readdir(folder)).toHaveLength(KEPT_BACKUPS + 1);
  await expect(backUp({ key: { ...KEY, publicKey: 'cd'.repeat(32) } })).rejects.toThrow('another grid');
  await expect(backUp({ folder: path.join(folder, BACKUP_OBJECTS) })).rejects.toThrow('other files');
});

it('a backup excludes a second one, and has no job whose objects a sweep deleted meanwhile', async () => {
  const { objects, addJob, backUp } = await setUp();
  const job = await addJob(jobId(1));
  async function open(sha256: string) {
    expect(await backUp()).toBeNull();
    await job.remove();
    return objects.open(sha256);
  }
  const report = await backUp({ objects: { ...objects, open } });
  expect(report).toMatchObject({ objects: 0, missing: [] });
  expect(await textOf(report?.file)).not.toContain(job.sha256);
});

it('a backup names a large object that is damaged in the store', async () => {
  const { objects, addJob, backUp } = await setUp();
  const { sha256 } = await addJob(jobId(1));
  const bytes = Buffer.alloc(MAX_BUFFERED_BYTES + 1);
  const damaged = { ...objects, open: async () => ({ size: bytes.length, stream: Readable.from([bytes]) }) };
  for (const source of [damaged, withVerifiedReads(damaged, { error() {} })])
    expect(await backUp({ objects: source })).toMatchObject({ objects: 0, damaged: [{ sha256 }] });
});

it.each(['missing', 'damaged'])('an older backup keeps its copies if its object list is %s', async (fault) => {
  const { folder, addJob, backUp } = await setUp();
  const job = await addJob(jobId(1));
  await backUp();
  const lists = path.join(folder, BACKUP_OBJECTS, 'lists');
  const [list = ''] = await readdir(lists);
  await (fault === 'missing' ? rm(lists, { recursive: true }) : writeFile(path.join(lists, list), ''));
  const stray = objectFile(path.join(folder, BACKUP_OBJECTS), 'a'.repeat(64));
  await writeFile(stray, '');
  await job.remove();
  await backUp();
  expect(await job.isCopied()).toBe(true);
  await expect(stat(stray)).rejects.toThrow('ENOENT');
  expect(await readdir(lists)).toEqual([expect.stringContaining('backup-000002')]);
});

it('a backup keeps the copies of more objects than it handles at once', async () => {
  const { store, scene, objects, folder, backUp } = await setUp();
  await backUp();
  const inputs = Array.from({ length: 1_100 }, (_, n) => objects.keep(Buffer.from(String(n))));
  await store.recordObjects(inputs, 1);
  await scene.runningJob({ shards: { inputs } }, { id: jobId(1) });
  const copyOf = (sha256: string): string => objectFile(path.join(folder, BACKUP_OBJECTS), sha256);
  for (const [n, { sha256 }] of inputs.entries()) writeFileSync(copyOf(sha256), String(n));
  const strays = ['0', '8', 'f'].map((digit) => copyOf(digit.repeat(64)));
  for (const stray of strays) await writeFile(stray, '');
  expect(await backUp()).toMatchObject({ objects: inputs.length, copiedBytes: 0 });
  expect([inputs.filter(({ sha256 }) => !existsSync(copyOf(sha256))), strays.filter(existsSync)]).toEqual([[], []]);
});

it('a backup has one transaction at a time, and no snapshot while it copies', async () => {
  const { db, objects, addJob, backUp } = await setUp();
  await addJob(jobId(1));
  const seen: unknown[] = [];
  async function open(sha256: string) {
    const { rows } = await sql`
      select backend_xmin from pg_stat_activity
      where datname = current_database() and backend_type = 'client backend' and xact_start is not null and pid <> pg_backend_pid()
    `.execute(db);
    seen.push(...rows);
    return objects.open(sha256);
  }
  await backUp({ objects: { ...objects, open } });
  expect(seen).toEqual([{ backend_xmin: null }]);
});

it('a backup tries again if the disk is full in the middle of a table, and leaves no file if it is stopped there', async () => {
  const { db, folder, backUp } = await setUp();
  await sql`insert into objects (sha256, size, recorded_at) select md5(n::text), 1, 1 from generate_series(1, 20000) n`.execute(db);
  const inTable = (act: () => void) => (table: string, rows: number) => void (table === 'objects' && rows > 0 && act());
  const stop = new AbortController();
  await expect(backUp({ signal: stop.signal, onTable: inTable(() => stop.abort(new Error('stopped'))) })).rejects.toThrow('stopped');
  expect(await readdir(folder)).toEqual([BACKUP_OBJECTS]);

  const fill = vi.fn().mockImplementationOnce(() => {
    throw Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });
  });
  // The server releases the lock when it notices the closed connection.
  await waitUntil('a backup is made', async () => (await backUp({ onTable: inTable(fill) })) !== null);
  expect(await readdir(folder)).toEqual(['backup-000001.export', BACKUP_OBJECTS]);
});
