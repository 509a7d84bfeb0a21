import type { GridCluster } from '#actors/grid-cluster.ts';
import type { Admission } from '#runtime/actor/ref.ts';

import type { JobRef } from './job.protocol.ts';
import type { JobRoutes } from './jobs.protocol.ts';

/** Sends each message to the JobsActor of the coordinator that owns its job. */
export function jobRoutes(cluster: GridCluster): JobRoutes {
  function tell(job: string, name: keyof JobRoutes, payload: unknown): Admission {
    cluster.tellJob(job, name, payload);
    return 'accepted';
  }

  function perJob<T>(list: readonly T[], jobOf: (one: T) => string, name: keyof JobRoutes): Admission {
    for (const [job, own] of Map.groupBy(list, jobOf)) tell(job, name, own);
    return 'accepted';
  }

  return {
    created: (id) => tell(id, 'created', id),
    leased: (placed) => perJob(placed, ({ lease }) => lease.job, 'leased'),
    vote: (vote) => tell(vote.message.job, 'vote', vote),
    votes: (votes) => tell(votes.message.job, 'votes', votes),
    offer: (offer) => tell(offer.job, 'offer', offer),
    attempt: (event) => tell(event.job, 'attempt', event),
    recall: (order) => tell(order.job, 'recall', order),
    leaseEvent: (event) => tell(event.job, 'leaseEvent', event),
    checkpoint: (event) => tell(event.job, 'checkpoint', event),
    failedFiles: (event) => tell(event.job, 'failedFiles', event),
    attemptReport: (report) => tell(report.job, 'attemptReport', report),
    report: (reports) => perJob(reports, ({ attempt }) => attempt.job, 'report'),
    // The owner returns the ref of the job's actor, which is a proxy if it runs on another coordinator.
    find: async (id, { timeoutMs }) => (await cluster.askJob(id, 'find', id, timeoutMs)) as JobRef | null,
  };
}
