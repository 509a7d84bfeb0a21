import { personName } from '#contract/api/person.ts';
import { isPrivateJob, isServerJob } from '#contract/jobs/private-job.ts';
import { fenceText } from '#contract/primitives.ts';

import { retentionEvent } from '#store/erasure-events.ts';
import { requiredJobsOf } from '#store/rules/needed-jobs.ts';
import type { InferenceRecords, OldJobs, RetentionMethods, TenantScope } from '#store/retention.ts';
import type { JobRow } from '#store/rows.ts';
import { insertAuditEvents } from './access-log.ts';
import { orderErasure } from './erasures.ts';
import { FINAL } from './jobs.ts';
import { releaseObjectsOf } from './objects.ts';
import { attemptsOfShard, type MemoryJob, type Tables } from './tables.ts';
import { releaseUploadsOf } from './tenant-storage.ts';
import type { Connection, Transaction } from './transaction.ts';

/** The jobs that open jobs need or that retries inherited from, each with one job that refers to it. */
function needed(tables: Tables): ReadonlyMap<string, string> {
  const rows = [...tables.jobs.values()].map(({ row }) => row).sort((a, b) => (a.id < b.id ? 1 : -1));
  const referredBy = ({ state, spec }: JobRow): string[] => (FINAL.has(state) ? [spec.retryOf ?? []].flat() : requiredJobsOf(spec));
  return new Map(rows.flatMap((row) => referredBy(row).map((id) => [id, row.id] as const)));
}

export function isIn({ tenant, except = [] }: TenantScope = {}, name: string): boolean {
  return tenant === undefined ? !except.includes(name) : tenant === name;
}

function isOld({ row }: MemoryJob, { finishedBefore, request, ...scope }: OldJobs): boolean {
  if (request && (isPrivateJob(row.id) || isServerJob(row.id) || row.spec.deployment !== undefined)) return false;
  if (request?.by !== undefined && personName(request.by) !== personName(row.submittedBy)) return false;
  return row.finishedAt !== null && row.finishedAt < finishedBefore && isIn(scope, row.tenant);
}

export function retentionMethods(connection: Connection, tables: Tables): RetentionMethods {
  /** The finished jobs that no other job needs. */
  function idle(): MemoryJob[] {
    const needs = needed(tables);
    return [...tables.jobs.values()].filter(({ row }) => FINAL.has(row.state) && !needs.has(row.id));
  }

  return {
    deleteJobs: (which, at) =>
      connection.transaction('deleteJobs', async (tx) => {
        const isSelected = (job: MemoryJob): boolean => ('ids' in which ? which.ids.includes(job.row.id) : isOld(job, which));
        const limit = 'ids' in which ? which.ids.length : which.limit;
        await tx.statement();
        const locked = new Set<MemoryJob>();
        for (const job of idle().filter(isSelected)) if (locked.size < limit && tx.tryLock('job', job.row.id, 'update')) locked.add(job);
        if (locked.size === 0) return [];
        await tx.statement();
        const gone = idle().filter((job) => locked.has(job));
        for (const job of gone) {
          releaseUploadsOf(tx, tables, job);
          releaseObjectsOf(tx, tables, job);
          tx.remove(tables.jobs, job.row.id);
          tx.remove(tables.manifests, job.row.id);
          tx.put(tables.deletedJobs, job.row.id, job);
          orderErasure(tx, tables, job, 'deleted', at);
          if ('finishedBefore' in which && !which.request)
            insertAuditEvents(tx, tables, [retentionEvent({ ...job.row, name: job.row.spec.name }, at)]);
        }
        return gone.map(({ row }) => row.id).sort();
      }),
    // Unlike PostgreSQL, it leaves out the jobs that only an old retry needs, and counts only the specs' bytes.
    previewDeletion: (which) =>
      connection.read('previewDeletion', () => {
        const sizes = idle().flatMap((job) => (isOld(job, which) ? JSON.stringify(job.row.spec).length : []));
        const latest = idle()
          .filter((job) => isOld(job, which))
          .slice(-5)
          .map(({ row: { spec, tenant, submittedBy } }) => ({ name: spec.name, tenant, submittedBy }));
        return { latest, jobs: sizes.length, bytes: sizes.reduce((sum, size) => sum + size, 0) };
      }),
    // Its measurements and sweeps read everything, so it keeps no totals.
    countStorage: () => Promise.resolve(false),
    holdObjects: () => Promise.resolve(null),
    checkStorage: () => Promise.resolve(null),
    takeFullCheck: (at, nextAt, hasChecked) =>
      connection.transaction('takeFullCheck', async (tx) => {
        await tx.statement();
        await tx.lock('sweep', [1], 'update');
        const isDue = hasChecked || tables.sweep.fullCheckAt <= at;
        if (isDue) tx.set(tables.sweep, { fullCheckAt: nextAt });
        return isDue;
      }),
    neededBy: (id) => connection.read('neededBy', () => needed(tables).get(id) ?? null),
    clearDeleted: (_shards, only) =>
      connection.transaction('clearDeleted', async (tx) => {
        await tx.statement();
        const job = [...tables.deletedJobs.values()].find(({ row }) => only?.includes(row.id) !== false);
        if (job === undefined) return false;
        clear(tx, tables, job);
        tx.remove(tables.deletedJobs, job.row.id);
        return true;
      }),
    pruneInferenceRecords: (before, dryRun, scope) =>
      connection.transaction('pruneInferenceRecords', async (tx) => {
        await tx.statement();
        return pruneInferenceRecords(tx, tables, before, dryRun, scope);
      }),
  };
}

function clear(tx: Transaction, tables: Tables, { row, shards }: MemoryJob): void {
  if (tables.seededJobs.has(row.id)) tx.remove(tables.seededJobs, row.id);
  for (const shard of shards) {
    for (const { fence, device } of attemptsOfShard(tables, shard)) {
      tx.remove(tables.attempts, fenceText(fence));
      tx.remove(tables.attemptUsage, fenceText(fence));
      tx.remove(tables.voters, `${shard.id} ${device}`);
    }
    tx.remove(tables.attemptsOfShard, shard.id);
    tx.remove(tables.audits, shard.id);
    tx.remove(tables.shards, shard.id);
  }
  for (const [name, { job }] of tables.refusals) if (job === row.id) tx.remove(tables.refusals, name);
}

function pruneInferenceRecords(
  tx: Transaction,
  tables: Tables,
  before: InferenceRecords,
  dryRun: boolean,
  scope?: TenantScope,
): InferenceRecords {
  const answers = [...tables.answers.values()].filter(({ at, tenant }) => at < before.answers && isIn(scope, tenant));
  const usage = [...tables.usage.values()].filter(({ at, tenant }) => at < before.usage && isIn(scope, tenant));
  const batches = [...tables.batches.values()].filter(
    ({ open, createdAt, tenant }) => !open && createdAt < before.batches && isIn(scope, tenant),
  );
  if (!dryRun) {
    for (const { id } of answers) tx.remove(tables.answers, id);
    for (const { id } of usage) tx.remove(tables.usage, id);
    for (const { id, body } of batches) {
      tx.remove(tables.batches, id);
      for (const name of tables.batchResults.keys()) if (name.startsWith(`${id} `)) tx.remove(tables.batchResults, name);
      const { output_file_id: output, error_file_id: errors } = JSON.parse(body) as Record<string, unknown>;
      for (const file of [output, errors]) if (typeof file === 'string' && tables.files.has(file)) tx.put(tables.files, file, null);
    }
  }
  return { answers: answers.length, usage: usage.length, batches: batches.length };
}
