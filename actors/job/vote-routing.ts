import type { QuorumRef } from '#actors/quorum/quorum.protocol.ts';
import { RefusalQuota } from '#actors/quorum/refusal-quota.ts';
import type { Services } from '#actors/services.ts';
import type { Context, Handlers } from '#runtime/actor/actor.ts';
import type { Admission } from '#runtime/actor/ref.ts';
import { isRetryable } from '#runtime/database/connection-errors.ts';
import type { JobRow, VoteRow } from '#store/rows.ts';
import { isHandedOver } from '#store/stale-epoch.ts';

import type { JobRef } from './job.protocol.ts';
import { isFinal } from './job.state.ts';
import type { IncomingVote, IncomingVotes } from './job-events.protocol.ts';
import type { JobsProtocol } from './jobs.protocol.ts';

/** How long a vote waits for its job to start. Its agent sends it again after this time. */
const JOB_START = { timeoutMs: 60_000 };

/** The JobActors of this coordinator. */
export interface LiveJobs {
  readonly find: (id: string) => JobRef | undefined;
  readonly wakeIfOwned: (id: string) => void;
  /** @throws GridError UNREACHABLE if the partition belongs to another coordinator */
  readonly epochOf: (partition: number) => number;
}

/** The JobsActor's handlers that pass votes and offers to their job's QuorumActor, and refuse those of jobs that have ended. */
export function voteHandlers(
  context: Context<typeof JobsProtocol>,
  services: Services<'findJob' | 'votesOf'>,
  { find, wakeIfOwned, epochOf }: LiveJobs,
): Pick<Handlers<typeof JobsProtocol>, 'vote' | 'votes' | 'offer'> {
  const quorums = new WeakMap<JobRef, QuorumRef>();
  const refusals = new RefusalQuota();

  /**
   * Device messages that no actor accepted. Usually the job has ended, and the message is refused. A failover may have rolled back the
   * job's end; when its actor starts, devices repeat their unanswered messages. They also do so when an actor's mailbox was full.
   */
  function handleLate(id: string, refuse: (job: JobRow | null) => Promise<void>): void {
    async function refuseUnlessUnfinished(): Promise<boolean> {
      const job = await services.retrying(() => services.store.findJob(id));
      if (job !== null && !isFinal(job.state)) return true;
      await refuse(job);
      return false;
    }
    context.pipe(refuseUnlessUnfinished(), (result) => {
      if (result.ok) {
        if (result.value) wakeIfOwned(id);
      } else if (isRetryable(result.error))
        services.log.warn({ error: result.error, job: id }, 'a late message from a device is not answered yet');
      else if (!isHandedOver(result.error)) throw result.error;
    });
  }

  function toQuorum(id: string, tell: (quorum: QuorumRef) => Admission, refuse: (job: JobRow | null) => Promise<void>): void {
    const job = find(id);
    if (job === undefined) return handleLate(id, refuse);
    const known = quorums.get(job);
    if (known !== undefined && tell(known) === 'accepted') return;
    context.pipe(job.quorum(undefined, JOB_START), (result) => {
      if (result.ok) quorums.set(job, result.value);
      if (!result.ok || tell(result.value) !== 'accepted') handleLate(id, refuse);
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
    // `again` marks a vote that the agent has sent before.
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
      await services.commitQueue.submitUnbounded([{ type: 'refuse', partition: job.partition, epoch: epochOf(job.partition), vote: row }]);
    }
    vote.from.voteSettled({ fence: message.fence, outcome: 'refused', reason });
  }

  /** Splits a batch into single votes. The job has ended, so their positions in the batch are no longer needed. */
  function splitBatch({ message, ...rest }: IncomingVotes): IncomingVote[] {
    const { job, signature } = message;
    return message.votes.map((vote) => ({ ...rest, message: { type: 'vote', job, signature, ...vote } }));
  }

  return {
    vote: (vote) =>
      toQuorum(
        vote.message.job,
        (quorum) => quorum.vote(vote),
        (job) => refuseVote(vote, job),
      ),
    votes(votes) {
      const refuse = async (job: JobRow | null): Promise<void> =>
        void (await Promise.all(splitBatch(votes).map((one) => refuseVote(one, job))));
      toQuorum(votes.message.job, (quorum) => quorum.votes(votes), refuse);
    },
    offer(offer) {
      const { job, from, others = [] } = offer;
      async function refuse(): Promise<void> {
        for (const { fence } of [offer, ...others])
          from.voteSettled({ fence, outcome: 'refused', reason: 'the job accepts no more results' });
      }
      toQuorum(job, (quorum) => quorum.offer(offer), refuse);
    },
  };
}
