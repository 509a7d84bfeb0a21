import { personName } from '#contract/api/person.ts';
import type { TenantMethods } from '#store/tenant-policy.ts';

import type { MemoryJob, Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

export function handOverMethods(connection: Connection, tables: Tables): Pick<TenantMethods, 'handOver'> {
  return {
    handOver: ({ tenant, from, to, keyId }) =>
      connection.transaction('handOver', async (tx) => {
        await tx.statement();
        const jobsOf = (person: string) =>
          [...tables.jobs.values()].filter(({ row }) => row.tenant === tenant && personName(row.submittedBy) === person);
        const jobs = jobsOf(from).filter(({ row }) => row.spec.continue !== true);
        await tx.lock('job', jobs.map(({ row }) => row.id).toSorted(), 'no key update');
        for (const job of jobs) {
          const key = job.row.submittedKey !== undefined && { submittedKey: keyId };
          tx.set<MemoryJob>(job, { row: { ...job.row, submittedBy: to, ...key } });
        }
        const isMoved = (row: { tenant: string; owner?: string | undefined }) => row.tenant === tenant && row.owner === from;
        const batches = [...tables.batches.values()].filter(isMoved);
        for (const row of batches) tx.put(tables.batches, row.id, { ...row, owner: to, apiKey: row.open ? keyId : row.apiKey });
        const files = [...tables.files.values()].filter((file) => file !== null).filter(isMoved);
        for (const row of files) tx.put(tables.files, row.id, { ...row, owner: to });
        for (const [sha256, owners] of tables.objectOwners) {
          const moved = new Set(owners);
          if (moved.delete(`${tenant}/${from}`)) tx.put(tables.objectOwners, sha256, moved.add(`${tenant}/${to}`));
        }
        const openJobs = jobsOf(to).flatMap(({ row }) => (row.finishedAt === null ? row.id : []));
        return { jobs: jobs.length, batches: batches.length, files: files.length, openJobs };
      }),
  };
}
