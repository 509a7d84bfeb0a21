import type { OpenWorkMethods } from '#store/open-work.ts';
import { bySubmission, FINAL } from './jobs.ts';
import type { Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

export function openWorkMethods(connection: Connection, tables: Tables): OpenWorkMethods {
  return {
    unfinishedJobs: (partitions) =>
      connection.read('unfinishedJobs', () =>
        [...tables.jobs.values()]
          .filter(({ row }) => !FINAL.has(row.state) && partitions.includes(row.partition))
          .sort(bySubmission)
          .map(({ row: { id, partition, state, priority } }) => ({ id, partition, state, priority })),
      ),
    leasedAttempts: (devices) =>
      connection.read('leasedAttempts', () => {
        const leased = [...tables.attempts.values()].filter(({ state }) => state === 'leased');
        if (leased.length === 0) return [];
        const asked = new Set(devices);
        const isAsked = (device: string): boolean => {
          const state = tables.devices.get(device)?.row.state;
          return asked.has(device) || state === 'absent' || state === 'revoked';
        };
        return leased
          .filter(({ device }) => isAsked(device))
          .sort((a, b) => a.fence.seq - b.fence.seq)
          .map(({ fence, job, device }) => ({
            fence,
            job,
            device,
            ...(!asked.has(device) && tables.jobs.get(job)?.row.spec.publish && { awaitsDevice: true }),
          }));
      }),
  };
}
