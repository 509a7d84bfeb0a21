import { MAX_LARGEST, STORAGE_KINDS, type StorageKind, type TenantStorage } from '#contract/data/storage.ts';
import { isServerJob } from '#contract/jobs/private-job.ts';

import { storedInputsOf } from '#store/appended-shards.ts';
import { MEASURED_MS, RESERVED_MS, type StorageLevel, type StorageMethods } from '#store/tenant-policy.ts';
import { keepsCheckpoints } from './objects.ts';
import type { MemoryJob, Tables } from './tables.ts';
import type { Connection, Transaction } from './transaction.ts';

type Holder = Omit<TenantStorage['largest'][number], 'bytes'>;
/** An object's hash, or a number of bytes. */
type Part = readonly [kind: StorageKind, held: string | number];

const hashesIn = (value: unknown): string[] => JSON.stringify(value).match(/[0-9a-f]{64}/g) ?? [];
const sum = (numbers: readonly number[]): number => numbers.reduce((total, each) => total + each, 0);
const partsOf = (kind: StorageKind, held: readonly (string | number)[]): Part[] => held.map((each) => [kind, each]);

/** A part that several of a tenant's sessions have counts for the job with the lowest id. */
function workspaceSizes(tables: Tables, { id, tenant }: MemoryJob['row']): number[] {
  const saves = [...tables.checkpoints.values()].flatMap((each) =>
    each?.parts && tables.jobs.get(each.job)?.row.tenant === tenant ? each : [],
  );
  const parts = saves
    .sort((a, b) => b.job.localeCompare(a.job))
    .flatMap(({ job, parts: own = [] }) => own.map((part) => ({ ...part, job })));
  return Array.from(new Map(parts.map((part) => [part.sha256, part])).values(), ({ job, size }) => (job === id ? size : 0));
}

function partsOfJob(tables: Tables, { row, votes, reused, appended, reports, logs }: MemoryJob): Part[] {
  const checkpoints = [...tables.checkpoints.values()].filter((each) => each?.job === row.id && keepsCheckpoints(tables, row.id));
  return [
    ...partsOf('inputs', [Buffer.byteLength(JSON.stringify(row.spec)), ...hashesIn(row.spec)]),
    ...partsOf('inputs', appended.flatMap((shard) => [shard.bytes?.length ?? 0, ...storedInputsOf(shard)])), // prettier-ignore
    ...partsOf('outputs', [...votes, ...reused].map(({ refusal, bytes, output }) => (refusal === null ? (bytes?.length ?? output.sha256) : 0))), // prettier-ignore
    ...partsOf('outputs', [...Array.from(reports.values(), (each) => each.failedFiles?.sha256 ?? 0), ...checkpoints.map((each) => each?.object.size ?? 0)]), // prettier-ignore
    ...partsOf('outputs', workspaceSizes(tables, row)),
    ['logs', sum(logs.map(({ bytes }) => bytes.length))],
    ['logs', sum(Array.from(reports.values(), ({ record }) => (record === undefined ? 0 : JSON.stringify(record).length)))],
  ];
}

/** Unlike PostgreSQL, it leaves out batches, revisions and signed completions, and counts the jobs of a deployment as jobs. */
function holdersOf(tables: Tables, tenant: string): (readonly [Holder, Part[]])[] {
  const holders: (readonly [Holder, Part[]])[] = [];
  for (const job of tables.jobs.values())
    if (job.row.tenant === tenant && !isServerJob(job.row.id)) holders.push([{ type: 'job', id: job.row.id }, partsOfJob(tables, job)]);
  for (const { row, entities, messages } of tables.deployments.values()) {
    const sizes = [
      ...Array.from(entities.values(), ({ state }) => state?.length ?? 0),
      ...Array.from(messages.values(), ({ payload }) => payload.length),
    ];
    if (row.tenant === tenant)
      holders.push([{ type: 'deployment', id: row.name }, partsOf('deployments', [...hashesIn(row.versions), ...sizes])]);
  }
  for (const { row, steps } of tables.schedules.values())
    if (row.tenant === tenant)
      holders.push([{ type: 'schedule', id: row.name }, partsOf('inputs', [Buffer.byteLength(JSON.stringify(steps)), ...hashesIn(steps)])]);
  for (const { id, built, tenant: of } of tables.environments.values())
    if (of === tenant) holders.push([{ type: 'environment', id }, [['environments', built?.archive.sha256 ?? 0]]]);
  for (const file of tables.files.values())
    if (file?.tenant === tenant) holders.push([{ type: 'file', id: file.id }, [['files', file.sha256]]]);
  return holders;
}

export function storageLevelOf(tables: Tables, tenant: string): StorageLevel | undefined {
  const quotaBytes = tables.tenantPolicies.get(tenant)?.storageBytes;
  return quotaBytes === undefined ? undefined : { quotaBytes, storedBytes: 0, measureAt: 0, ...tables.measurements.get(tenant) };
}

function releaseUploads(tx: Transaction, tables: Tables, tenant: string, isReleased: (sha256: string) => boolean): void {
  for (const [key, row] of tables.uploadReservations)
    if (row.tenant === tenant && isReleased(row.sha256)) tx.remove(tables.uploadReservations, key);
}

export function releaseUploadsOf(tx: Transaction, tables: Tables, { row, appended }: MemoryJob): void {
  const named = new Set([...hashesIn(row.spec), ...appended.flatMap(storedInputsOf)]);
  releaseUploads(tx, tables, row.tenant, (sha256) => named.has(sha256));
}

export function storageMethods(connection: Connection, tables: Tables): StorageMethods {
  const reserved = (tenant: string, at: number) =>
    [...tables.uploadReservations.values()].filter((row) => row.tenant === tenant && row.at > at - RESERVED_MS);

  function locked<T>(name: string, tenant: string, work: (tx: Transaction) => T): Promise<T> {
    return connection.transaction(name, async (tx) => {
      await tx.statement();
      await tx.lock('tenant', [tenant], 'no key update');
      return work(tx);
    });
  }

  return {
    measureStorage: (tenant, at) =>
      locked('measureStorage', tenant, (tx) => {
        const holders = holdersOf(tables, tenant);
        const models = new Set(Array.from(tables.storedModels.values(), ({ sha256 }) => sha256));
        const kinds = Object.fromEntries(STORAGE_KINDS.map((kind) => [kind, 0])) as TenantStorage['kinds'];
        const owned = new Map<string | number, { kind: StorageKind; size: number }>();
        for (const [kind, held] of holders.flatMap(([, parts]) => parts).sort(([a], [b]) => a.localeCompare(b))) {
          const size = typeof held === 'number' ? held : models.has(held) ? undefined : tables.ownedSizes.get(`${tenant} ${held}`);
          if (size === undefined || owned.has(held)) continue;
          kinds[kind] += size;
          if (typeof held === 'string') owned.set(held, { kind, size });
        }
        const storedBytes = sum(Object.values(kinds));
        const isNamed = (sha256: string): boolean =>
          owned.has(sha256) || models.has(sha256) || hashesIn([...tables.modelServers.values()]).includes(sha256);
        kinds.uploads = sum(reserved(tenant, at).map(({ sha256, size }) => (isNamed(sha256) ? 0 : size)));
        releaseUploads(tx, tables, tenant, isNamed);
        tx.put(tables.measurements, tenant, { storedBytes, measureAt: at + MEASURED_MS });
        const sizes = holders.map(([holder, parts]) => {
          const objects = [...new Set(parts.map(([, held]) => held))].flatMap((held) => owned.get(held) ?? []);
          const own = objects.map(({ kind, size }) => (holder.type === 'job' && kind === 'environments' ? 0 : size));
          return { ...holder, bytes: sum([...own, ...parts.map(([, held]) => (typeof held === 'number' ? held : 0))]) };
        });
        const largest = sizes.filter(({ bytes }) => bytes > 0).sort((a, b) => b.bytes - a.bytes || a.id.localeCompare(b.id));
        const quotaBytes = storageLevelOf(tables, tenant)?.quotaBytes ?? null;
        return { tenant, usedBytes: storedBytes + kinds.uploads, quotaBytes, kinds, largest: largest.slice(0, MAX_LARGEST) };
      }),
    storageLevels: () =>
      connection.read('storageLevels', () => {
        const levels = [...tables.tenantPolicies.keys()].map((tenant) => [tenant, storageLevelOf(tables, tenant)] as const);
        return new Map(levels.flatMap(([tenant, level]) => (level === undefined ? [] : [[tenant, level] as const])));
      }),
    reserveUpload: (tenant, objects, at) =>
      locked('reserveUpload', tenant, (tx) => {
        const [level, rows] = [storageLevelOf(tables, tenant), reserved(tenant, at)];
        const wanted = new Map(objects.map(({ sha256, size }) => [`${tenant} ${sha256} ${size}`, { tenant, sha256, size, at }]));
        const added = [...wanted.values()].filter(({ sha256, size }) => !rows.some((row) => row.sha256 === sha256 && row.size === size));
        const bytes = sum([...added, ...rows].map((row) => row.size));
        if (added.length > 0 && level !== undefined && level.storedBytes + bytes > level.quotaBytes) return false;
        for (const [key, row] of wanted) tx.put(tables.uploadReservations, key, row);
        return true;
      }),
    discardUploads: (tenant, only) =>
      locked('discardUploads', tenant, (tx) => releaseUploads(tx, tables, tenant, (sha256) => sha256 === (only ?? sha256))),
  };
}
