import type { IncomingVote } from '#actors/job/job-events.protocol.ts';
import type { JobRoutes } from '#actors/job/jobs.protocol.ts';
import type { VoteMessage, VotesMessage } from '#contract/agent/agent-link.ts';
import type { Fence } from '#contract/primitives.ts';

import type { HeldAttempts, PendingMessage } from './held-attempts.ts';

export interface VoteRelayOptions {
  readonly attempts: HeldAttempts;
  readonly jobs: () => JobRoutes;
  readonly sender: () => Omit<IncomingVote, 'message' | 'again'>;
  readonly slots: number;
  /** These attempts have their results, and use no resources of the machine any more. */
  readonly vacated: (fences: Fence[]) => void;
}

/** Passes the votes and upload offers of one session to their jobs. */
export interface VoteRelay {
  received(message: PendingMessage): void;
  /** The job has restarted: its unanswered messages are sent again. */
  repeat(job: string): void;
}

export function createVoteRelay({ attempts, jobs, sender, slots, vacated }: VoteRelayOptions): VoteRelay {
  function tell(message: PendingMessage, again: boolean): void {
    if (message.type === 'vote') jobs().vote({ message, ...sender(), again });
    else if (message.type === 'votes') jobs().votes({ message, ...sender(), again });
    else {
      const { device, from } = sender();
      jobs().offer({ ...message, index: message.shard, device, from });
    }
  }

  function voted(message: VoteMessage | VotesMessage): void {
    const fences = message.type === 'vote' ? [message.fence] : message.votes.map(({ fence }) => fence);
    const again = fences.filter((fence) => attempts.isRepeated(fence, message.signature)).length > 0;
    const fresh = attempts.vacate(attempts.received(fences, message));
    if (fresh.length > 0) vacated(fresh);
    tell(message, again);
  }

  return {
    received(message) {
      if (message.type !== 'offer') return voted(message);
      const uploading = [message, ...(message.others ?? [])].flatMap(({ fence, output }) =>
        attempts.received([fence], message).filter((one) => attempts.admitUpload(one, output.size, slots)),
      );
      const fresh = attempts.vacate(uploading);
      if (fresh.length > 0) vacated(fresh);
      tell(message, false);
    },
    repeat(job) {
      for (const message of attempts.unansweredOf(job)) tell(message, true);
    },
  };
}
