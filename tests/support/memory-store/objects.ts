import { isSamePerson, ownerOf } from '#contract/api/person.ts';
import { storedOutputsOf } from '#store/reused-shards.ts';
import { lacksInputs } from '#contract/api/upload-status.ts';
import type { ObjectRef } from '#contract/primitives.ts';

import { storedInputsOf } from '#store/appended-shards.ts';
import { SINGLE_USER_TIME, type ObjectMethods } from '#store/objects.ts';
import type { ObjectOwnerMethods } from '#store/object-owners.ts';
import type { JobRow } from '#store/rows.ts';
import { FINAL } from './jobs.ts';
import type { MemoryJob, Tables } from './tables.ts';
import type { Connection, Transaction } from './transaction.ts';

type Objects = Pick<
  ObjectMethods,
  | 'recordObjects'
  | 'objectsWithRows'
  | 'adoptObjects'
  | 'unwantedObjects'
  | 'findUnwanted'
  | 'sweepObjects'
  | 'recordOwnObject'
  | 'dropOwnObject'
  | 'pruneCheckpoints'
  | 'takeSweep'
  | 'endSweep'
  | 'sweepStatus'
>;

/** While the job's upload is unfinished, the text has only the inputs that its tenant owns. */
export function specText(tables: Tables, row: JobRow): string {
  if (!lacksInputs(row)) return JSON.stringify(row.spec);
  const words = JSON.stringify(row.spec.shards).split('"');
  return JSON.stringify({ ...row.spec, shards: words.filter((word) => tables.objectOwners.get(word)?.has(row.tenant)) });
}

/** Each with the time at which the job last records it. */
function objectsOf(tables: Tables, { row, votes, reused, appended, reports }: MemoryJob): ReadonlyMap<string, number> {
  const all = new Map<string, number>();
  const end = row.finishedAt ?? Infinity;
  const uploadedAt = lacksInputs(row) ? end : Math.max(row.submittedAt, row.upload?.finishedAt ?? 0);
  for (const hash of specText(tables, row).match(/[0-9a-f]{64}/g) ?? []) all.set(hash, 'received' in row.spec ? end : uploadedAt);
  for (const sha256 of storedOutputsOf([...votes, ...reused].filter(({ refusal }) => refusal === null))) all.set(sha256, end);
  for (const sha256 of appended.flatMap(storedInputsOf)) all.set(sha256, end);
  for (const { failedFiles } of reports.values()) if (failedFiles !== undefined) all.set(failedFiles.sha256, end);
  return all;
}

export function releaseObjectsOf(tx: Transaction, tables: Tables, job: MemoryJob): void {
  for (const [sha256, at] of objectsOf(tables, job)) {
    const row = tables.objects.get(sha256);
    if (row !== undefined) tx.put(tables.objects, sha256, { ...row, releasedAt: Math.max(at, row.releasedAt ?? at) });
  }
}

function isIdle({ recordedAt, releasedAt }: { recordedAt: number; releasedAt?: number }, before: number, withReleased?: boolean): boolean {
  if (recordedAt < before) return true;
  return withReleased === true && releasedAt !== undefined && recordedAt <= releasedAt;
}

export function wanted(tables: Tables): ReadonlySet<string> {
  const all = new Set<string>();
  for (const job of tables.jobs.values()) for (const sha256 of objectsOf(tables, job).keys()) all.add(sha256);
  for (const { row } of tables.deployments.values())
    for (const hash of JSON.stringify(row.versions).match(/[0-9a-f]{64}/g) ?? []) all.add(hash);
  for (const { spec } of tables.modelServers.values()) for (const hash of JSON.stringify(spec).match(/[0-9a-f]{64}/g) ?? []) all.add(hash);
  for (const { steps } of tables.schedules.values()) for (const hash of JSON.stringify(steps).match(/[0-9a-f]{64}/g) ?? []) all.add(hash);
  for (const checkpoint of tables.checkpoints.values())
    if (checkpoint !== null && keepsCheckpoints(tables, checkpoint.job))
      for (const { sha256 } of [checkpoint.object, ...(checkpoint.parts ?? [])]) all.add(sha256);
  for (const { adapter, projector, ...model } of tables.storedModels.values())
    for (const part of [model, adapter, projector]) if (part) all.add(part.sha256).add(part.chunks);
  for (const { rangeTable } of tables.storedModels.values()) if (rangeTable !== undefined) all.add(rangeTable);
  for (const lists of tables.chunkLists.values()) for (const { list } of lists.values()) all.add(list.sha256);
  for (const file of tables.files.values()) if (file !== null) all.add(file.sha256);
  for (const [name, { object }] of tables.batchResults) if (object && tables.batches.get(name.split(' ')[0] ?? '')?.open) all.add(object);
  for (const { built } of tables.environments.values()) if (built !== null) all.add(built.archive.sha256);
  for (const { row } of tables.devices.values())
    if (row.pendingUpdate && row.state !== 'revoked') all.add(row.pendingUpdate.package.sha256);
  return all;
}

export function keepsCheckpoints(tables: Tables, job: string): boolean {
  const found = tables.jobs.get(job);
  if (found?.row.spec.workspace !== undefined) return true;
  return found !== undefined && (found.row.spec.publish === undefined ? !FINAL.has(found.row.state) : found.row.state !== 'done');
}

function sorted(objects: readonly ObjectRef[]): readonly ObjectRef[] {
  return [...new Map(objects.map((object) => [object.sha256, object])).values()].sort((a, b) => (a.sha256 < b.sha256 ? -1 : 1));
}

export function objectMethods(connection: Connection, tables: Tables): Objects & ObjectOwnerMethods {
  function unwanted(before: number, withReleased?: boolean): ObjectRef[] {
    const keep = wanted(tables);
    return [...tables.objects]
      .filter(([sha256, row]) => isIdle(row, before, withReleased) && !keep.has(sha256))
      .map(([sha256, { size }]) => ({ sha256, size }))
      .sort((a, b) => (a.sha256 < b.sha256 ? -1 : 1));
  }

  function record(objects: readonly ObjectRef[], at: number, owners?: readonly string[]): Promise<void> {
    return connection.transaction(owners === undefined ? 'recordObjects' : 'grantObjects', async (tx) => {
      await tx.statement();
      for (const { sha256, size } of sorted(objects)) {
        await tx.lock('object', [sha256], 'update');
        const known = tables.objects.get(sha256);
        tx.put(tables.objects, sha256, { ...known, size: known?.size ?? size, recordedAt: Math.max(at, known?.recordedAt ?? at) });
        for (const owner of owners ?? []) {
          if (!tables.objectOwners.get(sha256)?.has(owner)) tx.put(tables.ownedSizes, `${owner} ${sha256}`, size);
        }
        if (owners !== undefined) tx.put(tables.objectOwners, sha256, new Set([...(tables.objectOwners.get(sha256) ?? []), ...owners]));
      }
    });
  }

  return {
    recordObjects: (objects, at) => record(objects, at),
    grantObjects: (tenants, objects, at) => record(objects, at, [tenants].flat()),
    ownedObjects: (tenant, hashes, madeFor) =>
      connection.read('ownedObjects', () => {
        const owned = hashes.filter((sha256) => tables.objectOwners.get(sha256)?.has(tenant));
        if (madeFor === undefined) return new Set(owned);
        const own = [...tables.jobs.values()].filter(({ row }) => isSamePerson(ownerOf(row), { tenant, name: madeFor }));
        const made = JSON.stringify([
          own.map(({ votes, reused }) => [...votes, ...reused].filter(({ refusal }) => refusal === null)),
          [...tables.environments.values()].filter((environment) => environment.tenant === tenant),
        ]);
        return new Set(owned.filter((sha256) => made.includes(sha256)));
      }),
    objectsWithRows: (hashes) => connection.read('objectsWithRows', () => new Set(hashes.filter((sha256) => tables.objects.has(sha256)))),
    adoptObjects: (objects, at) =>
      connection.transaction('adoptObjects', async (tx) => {
        await tx.statement();
        let adopted = 0;
        for (const { sha256, size } of sorted(objects)) {
          await tx.lock('object', [sha256], 'update');
          if (tables.objects.has(sha256)) continue;
          tx.put(tables.objects, sha256, { size, recordedAt: at });
          adopted += 1;
        }
        return adopted;
      }),
    unwantedObjects: (before, withReleased) =>
      connection.read('unwantedObjects', () => {
        const found = unwanted(before, withReleased);
        return { objects: found.length, bytes: found.reduce((sum, { size }) => sum + size, 0) };
      }),
    findUnwanted: (before, limit, withReleased) =>
      connection.read('findUnwanted', () =>
        unwanted(before, withReleased)
          .slice(0, limit)
          .map(({ sha256 }) => sha256),
      ),
    sweepObjects: ({ before, withReleased, among }, remove) =>
      connection.transaction('sweepObjects', async (tx) => {
        await tx.statement();
        const locked = new Set<string>();
        for (const sha256 of among.toSorted()) {
          const row = tables.objects.get(sha256);
          if (row !== undefined && isIdle(row, before, withReleased) && tx.tryLock('object', sha256, 'update')) locked.add(sha256);
        }
        await tx.statement();
        const gone = unwanted(before, withReleased).filter(({ sha256 }) => locked.has(sha256));
        if (gone.length === 0) return [];
        await remove(gone);
        await tx.statement();
        for (const { sha256 } of gone) {
          tx.remove(tables.objects, sha256);
          tx.remove(tables.objectOwners, sha256);
          tx.remove(tables.chunkLists, sha256);
          for (const [key, read] of tables.bucketReads) if (read.object === sha256) tx.remove(tables.bucketReads, key);
        }
        return gone;
      }),
    recordOwnObject: ({ sha256, size }) =>
      connection.transaction('recordOwnObject', async (tx) => {
        await tx.statement();
        await tx.lock('object', [sha256], 'update');
        if (tables.objects.has(sha256)) return false;
        tx.put(tables.objects, sha256, { size, recordedAt: SINGLE_USER_TIME });
        return true;
      }),
    dropOwnObject: (sha256, remove) =>
      connection.transaction('dropOwnObject', async (tx) => {
        await tx.statement();
        await tx.lock('object', [sha256], 'update');
        if (tables.objects.get(sha256)?.recordedAt !== SINGLE_USER_TIME) return false;
        await remove();
        tx.remove(tables.objects, sha256);
        return true;
      }),
    pruneCheckpoints: (dryRun) =>
      connection.transaction('pruneCheckpoints', async (tx) => {
        await tx.statement();
        let forgotten = 0;
        for (const [name, row] of tables.checkpoints) {
          if (row === null || keepsCheckpoints(tables, row.job)) continue;
          forgotten += 1;
          if (dryRun) continue;
          await tx.lock('checkpoint', [name], 'update');
          tx.put(tables.checkpoints, name, null);
        }
        return forgotten;
      }),
    // The memory store uses the caller's clock.
    takeSweep: (holder, { at, until, early }) =>
      connection.transaction('takeSweep', async (tx) => {
        await tx.statement();
        await tx.lock('sweep', [1], 'update');
        const { sweep } = tables;
        const node = tables.nodes.get(sweep.holder ?? '');
        const isFree = sweep.heldUntil <= at || node === undefined || node.status === 'gone' || node.leaseUntil <= at;
        if (sweep.holder !== holder && !((early || sweep.dueAt <= at) && isFree)) return false;
        tx.set(sweep, { holder, heldUntil: until });
        return true;
      }),
    sweepStatus: () => connection.read('sweepStatus', () => tables.sweep.status),
    endSweep: (holder, dueAt, ending) =>
      connection.transaction('endSweep', async (tx) => {
        await tx.statement();
        await tx.lock('sweep', [1], 'update');
        const problem = ending?.problem ?? null;
        const lastAt = (problem === null ? ending?.at : undefined) ?? tables.sweep.status.lastAt;
        if (tables.sweep.holder === holder) tx.set(tables.sweep, { holder: null, heldUntil: 0, dueAt, status: { lastAt, problem } });
      }),
  };
}
