import { isCharged, type LeaseEntry } from './lease.ts';
import type { JobUsage } from './placement.protocol.ts';
import { NO_USAGE } from './sharing/shares.ts';

export function usageByJob(leases: readonly LeaseEntry[]): Map<string, JobUsage> {
  return sumUsage(
    leases.filter(isCharged).map(({ job, jobInfo: { tenant, person }, shareEntry, displaced }) => {
      const { slots: running, cores, gpus } = shareEntry?.usage ?? NO_USAGE;
      return [job, { tenant, person, running, cores, gpus, displaced: Number(displaced !== undefined) }];
    }),
  );
}

export function sumUsage(parts: readonly (readonly [job: string, JobUsage])[]): Map<string, JobUsage> {
  const sums = new Map<string, JobUsage>();
  for (const [job, part] of parts) {
    const sum = sums.get(job);
    if (sum === undefined) sums.set(job, { ...part });
    else for (const field of ['running', 'cores', 'gpus', 'displaced'] as const) sum[field] += part[field];
  }
  return sums;
}
