import type { QuorumRef } from '#actors/quorum/quorum.protocol.ts';
import { RefusalQuota } from '#actors/quorum/refusal-quota.ts';
import type { createTrustRegistry } from '#actors/quorum/trust-registry.ts';
import type { Services } from '#actors/services.ts';
import { defineActor, type ActorDefinition } from '#runtime/actor/actor.ts';
import type { Admission } from '#runtime/actor/ref.ts';
import { isRetryable } from '#runtime/database/connection-errors.ts';
import { GridError } from '#runtime/errors.ts';
import type { OpenJob } from '#store/open-work.ts';
import { partitionOf } from '#store/rules/partition.ts';
import type { JobRow, VoteRow } from '#store/rows.ts';
import { isHandedOver } from '#store/stale-epoch.ts';

import type { JobArgs } from './job-parts.ts';
import type { JobProtocol, JobRef } from './job.protocol.ts';
import { isFinal } from './job.state.ts';
import type { JobStoreMethods } from './job.store.ts';
import { JobsProtocol, type IncomingVote, type IncomingVotes } from './jobs.protocol.ts';
import { createReportWriter } from './report-writer.ts';

export interface JobsArgs extends Omit<JobArgs, 'services' | 'job' | 'epoch' | 'registry' | 'auditSecret' | 'reports'> {
  readonly services: Services<JobStoreMethods | 'openJobs' | 'reputations' | 'clusterSecret' | 'recordAttemptReports'>;
  readonly createRegistry: typeof createTrustRegistry;
  readonly job: ActorDefinition<typeof JobProtocol, JobArgs>;
  /** The epochs of this coordinator's own partitions. Default: all in `services.epochs`. */
  readonly owned?: ReadonlyMap<number, number> | undefined;
}

/** The interval for polling the store for open jobs: a notification may be lost, and a failover may reopen a job. */
const POLL_MS = 5_000;
/** How long a vote waits for its job to start. Its agent sends it again after this time. */
const JOB_START = { timeoutMs: 60_000 };

/**
 * Supervises one JobActor per open job in this coordinator's partitions. The store decides which jobs are open (store/open-work.ts). It is
 * read when partitions are gained, after a database outage, and every few seconds; notifications only shorten the delay.
 */
export const jobsActor = defineActor({
  protocol: JobsProtocol,
  // A job that never starts retries up to 17 times a minute. A few such jobs must not restart all the others.
  supervise: { strategy: 'one-for-one', intensity: 100, periodMs: 60_000, backoff: { minMs: 100, maxMs: 5_000, jitter: 0.2 } },
  mailbox: { capacity: 65_536 },
  async start(context, args: JobsArgs) {
    const { services } = args;
    const live = new Map<string, JobRef>();
    const quorums = new WeakMap<JobRef, QuorumRef>();
    const refusals = new RefusalQuota();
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
      if (owned.size > 0) wakeForgotten(services.store.openJobs([...owned.keys()]));
    });

    async function wakeAll(partitions: readonly number[]): Promise<void> {
      for (const job of await services.retrying(() => services.store.openJobs(partitions))) wakeListed(job);
    }

    /** Ignores a row whose partition does not match its id, which would crash every coordinator that reads it. */
    function wakeListed({ id, partition }: OpenJob): void {
      if (owned.has(partitionOf(id))) wake(id);
      else services.log.error({ job: id, partition }, 'an open job is stored in the wrong partition');
    }

    function wakeForgotten(open: Promise<readonly OpenJob[]>): void {
      context.pipe(open, (result) => {
        // The next poll retries.
        if (!result.ok) return services.log.warn({ error: result.error }, 'open jobs could not be read');
        for (const job of result.value) if (owned.has(job.partition)) wakeListed(job);
      });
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

    /**
     * Device messages that no actor accepted. Usually the job has ended, and the message is refused. A failover may have rolled back the
     * job's end; when its actor starts, devices repeat their unanswered messages. They also do so when an actor's mailbox was full.
     */
    function late(id: string, refuse: (job: JobRow | null) => Promise<void>): void {
      async function isOpen(): Promise<boolean> {
        const job = await services.retrying(() => services.store.findJob(id));
        if (job !== null && !isFinal(job.state)) return true;
        await refuse(job);
        return false;
      }
      context.pipe(isOpen(), (result) => {
        if (result.ok) {
          if (result.value && owned.has(partitionOf(id))) wake(id);
        } else if (isRetryable(result.error))
          services.log.warn({ error: result.error, job: id }, 'a late message from a device is not answered yet');
        else if (!isHandedOver(result.error)) throw result.error;
      });
    }

    function toQuorum(id: string, tell: (quorum: QuorumRef) => Admission, refuse: (job: JobRow | null) => Promise<void>): void {
      const job = live.get(id);
      if (job === undefined) return late(id, refuse);
      const known = quorums.get(job);
      if (known !== undefined && tell(known) === 'accepted') return;
      context.pipe(job.quorum(undefined, JOB_START), (result) => {
        if (result.ok) quorums.set(job, result.value);
        if (!result.ok || tell(result.value) !== 'accepted') late(id, refuse);
      });
    }

    /** Whether this vote has counted already, and only its acknowledgement was lost. */
    async function isOnRecord({ message, device }: IncomingVote): Promise<boolean> {
      const votes = await services.retrying(() => services.store.votesOf(message.job, message.shard));
      return votes.some((v) => v.refusal === null && v.device === device && v.signature === message.signature);
    }

    /** Stores the vote as refused, and notifies its sender. */
    async function refuseVote(vote: IncomingVote, job: JobRow | null): Promise<void> {
      const { message } = vote;
      if (vote.again && (await isOnRecord(vote))) return void vote.from.voteSettled({ fence: message.fence, outcome: 'accepted' });
      const reason = job === null ? 'no such job' : `the shard was sealed: the job is ${job.state}`;
      if (job !== null && refusals.take(vote.device)) {
        const row: VoteRow = {
          fence: message.fence,
          job: job.id,
          shardId: 0,
          index: message.shard,
          device: vote.device,
          output: message.output,
          bytes: null,
          signature: message.signature,
          refusal: reason,
          at: context.clock.wall(),
        };
        await services.ledger.submitOwed([{ type: 'refuse', partition: job.partition, epoch: epochOf(job.partition), vote: row }]);
      }
      vote.from.voteSettled({ fence: message.fence, outcome: 'refused', reason });
    }

    /** The job has ended, so their position in their batch is no longer needed. */
    function singly({ message, ...rest }: IncomingVotes): IncomingVote[] {
      const { job, signature } = message;
      return message.votes.map((vote) => ({ ...rest, message: { type: 'vote', job, signature, ...vote } }));
    }

    return {
      created(id) {
        wake(id);
      },
      leased(placed) {
        for (const [job, leases] of Map.groupBy(placed, ({ lease }) => lease.job)) wake(job).leased(leases);
      },
      vote: (vote) =>
        toQuorum(
          vote.message.job,
          (quorum) => quorum.vote(vote),
          (job) => refuseVote(vote, job),
        ),
      votes(votes) {
        const refuse = async (job: JobRow | null): Promise<void> =>
          void (await Promise.all(singly(votes).map((one) => refuseVote(one, job))));
        toQuorum(votes.message.job, (quorum) => quorum.votes(votes), refuse);
      },
      offer(offer) {
        const { job, fence, from } = offer;
        const refuse = async (): Promise<void> =>
          void from.voteSettled({ fence, outcome: 'refused', reason: 'the job accepts no more results' });
        toQuorum(job, (quorum) => quorum.offer(offer), refuse);
      },
      attempt(event) {
        live.get(event.job)?.attempt(event);
      },
      checkpoint(event) {
        live.get(event.job)?.checkpoint(event);
      },
      failedFiles(event) {
        live.get(event.job)?.failedFiles(event);
      },
      attemptReport(report) {
        reports.add(report);
        if (report.progress !== undefined) live.get(report.job)?.progress({ index: report.index, fraction: report.progress });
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
        // A failover may have rolled back the end of a job: it is open again and has no actor.
        wakeForgotten(services.retrying(() => services.store.openJobs([...owned.keys()])));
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
        await services.ledger.answered();
      },
      find(id) {
        return live.get(id) ?? null;
      },
    };
  },
});
