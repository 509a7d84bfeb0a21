import type { createTrustRegistry } from '#actors/quorum/trust-registry.ts';
import type { Services } from '#actors/services.ts';
import { defineActor, type ActorDefinition } from '#runtime/actor/actor.ts';
import { GridError } from '#runtime/errors.ts';
import type { UnfinishedJob } from '#store/open-work.ts';
import { partitionOf } from '#store/rules/partition.ts';

import type { JobArgs } from './job-parts.ts';
import type { JobProtocol, JobRef } from './job.protocol.ts';
import type { JobStoreMethods } from './job.store.ts';
import { JobsProtocol } from './jobs.protocol.ts';
import { createReportWriter } from './report-writer.ts';
import { voteHandlers } from './vote-routing.ts';

export interface JobsArgs extends Omit<JobArgs, 'services' | 'job' | 'epoch' | 'registry' | 'auditSecret' | 'reports'> {
  readonly services: Services<JobStoreMethods | 'unfinishedJobs' | 'reputations' | 'clusterSecret' | 'recordAttemptReports'>;
  readonly createRegistry: typeof createTrustRegistry;
  readonly job: ActorDefinition<typeof JobProtocol, JobArgs>;
  /** The epochs of this coordinator's own partitions. Default: all in `services.epochs`. */
  readonly owned?: ReadonlyMap<number, number> | undefined;
}

/** The interval for polling the store for unfinished jobs: a notification may be lost, and a failover may reopen a job. */
const POLL_MS = 5_000;

/**
 * Supervises one JobActor per unfinished job in this coordinator's partitions. The store decides which jobs are unfinished
 * (store/open-work.ts). It is read when partitions are gained, after a database outage, and every few seconds; notifications only shorten
 * the delay.
 */
export const jobsActor = defineActor({
  protocol: JobsProtocol,
  // A JobActor that crashes at its start is restarted up to 17 times a minute. A few such jobs must not restart all the others.
  supervise: { strategy: 'one-for-one', intensity: 100, periodMs: 60_000, backoff: { minMs: 100, maxMs: 5_000, jitter: 0.2 } },
  mailbox: { capacity: 65_536 },
  async start(context, args: JobsArgs) {
    const { services } = args;
    const live = new Map<string, JobRef>();
    let registry = args.createRegistry(services.store, context.clock);
    const auditSecret = await services.retrying(() => services.store.clusterSecret());
    const reports = createReportWriter({
      services,
      now: () => context.clock.wall(),
      after: (ms, run) => context.after(ms, run),
      pipe: (work, then) => context.pipe(work, then),
    });
    context.onStop(() => reports.flush());
    /** Grows and shrinks as partitions move. */
    const owned = new Map(args.owned ?? services.epochs);
    /** The ids of jobs that are moving to another coordinator. They continue there, so they must not be reported as ended. */
    const moving = new Set<string>();
    await wakeAll([...owned.keys()]);
    context.every(POLL_MS, () => {
      if (owned.size > 0) wakeWhenListed(services.store.unfinishedJobs([...owned.keys()]));
    });

    async function wakeAll(partitions: readonly number[]): Promise<void> {
      for (const job of await services.retrying(() => services.store.unfinishedJobs(partitions))) wakeListed(job);
    }

    /** Ignores a row whose partition does not match its id, which would crash every coordinator that reads it. */
    function wakeListed({ id, partition }: UnfinishedJob): void {
      if (owned.has(partitionOf(id))) wake(id);
      else services.log.error({ job: id, partition }, 'an open job is stored in the wrong partition');
    }

    function wakeWhenListed(listing: Promise<readonly UnfinishedJob[]>): void {
      context.pipe(listing, (result) => {
        // The next poll retries.
        if (!result.ok) return services.log.warn({ error: result.error }, 'open jobs could not be read');
        for (const job of result.value) if (owned.has(job.partition)) wakeListed(job);
      });
    }

    function wakeIfOwned(id: string): void {
      if (owned.has(partitionOf(id))) wake(id);
    }

    function epochOf(partition: number): number {
      const epoch = owned.get(partition);
      if (epoch === undefined) throw new GridError('UNREACHABLE', `partition ${partition} belongs to another coordinator`);
      return epoch;
    }

    function wake(id: string): JobRef {
      const known = live.get(id);
      if (known !== undefined) return known;
      const ref = context.spawn({
        id,
        actor: args.job,
        restart: 'transient',
        mailbox: { capacity: 65_536 },
        args: { ...args, job: id, epoch: epochOf(partitionOf(id)), registry, auditSecret, reports },
      });
      live.set(id, ref);
      context.watch(ref, () => {
        if (moving.delete(id)) return;
        if (live.get(id) === ref) {
          live.delete(id);
          // Otherwise a new incarnation of the job has already opened it.
          args.placement.closed(id);
        }
        args.devices().jobEnded(id);
        for (const other of live.values()) other.jobEnded(id);
      });
      return ref;
    }

    return {
      created(id) {
        wake(id);
      },
      leased(placed) {
        for (const [job, leases] of Map.groupBy(placed, ({ lease }) => lease.job)) wake(job).leased(leases);
      },
      ...voteHandlers(context, services, { find: (id) => live.get(id), wakeIfOwned, epochOf }),
      attempt(event) {
        live.get(event.job)?.attempt(event);
      },
      recall(order) {
        live.get(order.job)?.recall(order);
      },
      leaseEvent(event) {
        live.get(event.job)?.leaseEvent(event);
      },
      checkpoint(event) {
        live.get(event.job)?.checkpoint(event);
      },
      failedFiles(event) {
        live.get(event.job)?.failedFiles(event);
      },
      attemptReport({ warnings, ...report }) {
        reports.add(report);
        if (warnings !== undefined) live.get(report.job)?.shardWarned({ index: report.index, warnings });
        const { job, index, attempt, progress: fraction } = report;
        if (fraction !== undefined) live.get(job)?.progress({ index, attempt, fraction });
      },
      report(held) {
        for (const [job, list] of Map.groupBy(held, ({ attempt }) => attempt.job)) live.get(job)?.report(list);
      },
      async reload() {
        // The failover may have rolled back reputation too, including a quarantine.
        registry = args.createRegistry(services.store, context.clock);
        for (const id of Array.from(live.keys())) {
          await context.stopChild(id);
          live.delete(id);
          wake(id);
        }
        // A failover may have rolled back the end of a job: it is unfinished again and has no actor.
        wakeWhenListed(services.retrying(() => services.store.unfinishedJobs([...owned.keys()])));
      },
      async gained(epochs) {
        for (const [partition, epoch] of epochs) owned.set(partition, epoch);
        await wakeAll([...epochs.keys()]);
      },
      async released(partitions) {
        const gone = new Set(partitions);
        for (const partition of gone) owned.delete(partition);
        const stops = [...live.keys()]
          .filter((id) => gone.has(partitionOf(id)))
          .map(async (id) => {
            moving.add(id);
            live.delete(id);
            await context.stopChild(id);
          });
        await Promise.all(stops);
        await services.commitQueue.answered();
      },
      find(id) {
        return live.get(id) ?? null;
      },
    };
  },
});
