import type { JobService, Submitter } from '#actors/job/jobs.protocol.ts';
import type { Services } from '#actors/services.ts';
import { admitBytes, fullTenants } from '#actors/services/storage/admit-bytes.ts';
import type { Clock } from '#runtime/actor/host.ts';

/**
 * Refuses the new work of a tenant whose storage is full. A request for another tenant's job is passed on unchecked, so that the service's
 * refusal reveals nothing about that tenant's storage.
 */
export function guardStorage(service: JobService, services: Services, clock: Clock): JobService {
  const { store } = services;

  async function admitJob(id: string, tenant: string | undefined, by: { tenant: string; role: string }): Promise<void> {
    if (tenant === undefined || (tenant !== by.tenant && by.role !== 'admin')) return;
    try {
      await admitBytes(services, tenant, 0, clock.wall());
    } catch (error) {
      // A repeated request gets the job that it has created.
      if ((await store.findJob(id))?.tenant !== tenant) throw error;
    }
  }

  async function admitShards(job: string, by: Submitter): Promise<void> {
    const full = (await fullTenants(services, clock.wall())).filter((tenant) => tenant === by.tenant || by.role === 'admin');
    const summary = full.length === 0 ? null : await service.summary(job, by.role === 'admin' ? null : by.tenant);
    // Clients cancel their job after a refusal, so new shards are refused only once none runs. A full tenant starts none meanwhile.
    if (summary !== null && full.includes(summary.tenant) && summary.counts.leased === 0)
      await admitBytes(services, summary.tenant, 0, clock.wall());
  }

  return {
    ...service,
    async submit(submission, by) {
      await admitJob(submission.id, submission.spec.tenant ?? by.tenant, by);
      return service.submit(submission, by);
    },
    async retry(job, id, by, ...rest) {
      await admitJob(id, (await store.findJob(job))?.tenant, by);
      return service.retry(job, id, by, ...rest);
    },
    async environment(wanted, id, by) {
      await admitJob(id, by.tenant, by);
      return service.environment(wanted, id, by);
    },
    append: (job, append, by) => admitShards(job, by).then(() => service.append(job, append, by)),
    call: (job, call, by) => admitShards(job, by).then(() => service.call(job, call, by)),
  };
}
