import type { CheckpointMessage, VoteMessage } from '#contract/agent/agent-link.ts';
import type { AttemptReportMessage } from '#contract/agent/attempt-report.ts';
import type { Fence, SignedRequest } from '#contract/primitives.ts';
import { protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

import type { AttemptFailure } from './attempt-failure.ts';

/** One execution of one shard on this machine. */
export const AttemptProtocol = protocol('attempt', {
  /** From its driver: a checkpoint lies in this file. */
  checkpointMade: tell<{ file: string; steps: number }>(),
  /** A checkpoint is wanted as soon as the module can make one. */
  checkpointNow: tell(),
  /** The machine is wanted back: it stands still within a moment, in which it may make a checkpoint. */
  stand: tell(),
  goOn: tell(),
  /** The grid's answer to the offer of a checkpoint. */
  uploadCheckpoint: tell<{ sha256: string; put: SignedRequest | null }>(),
  /** A new session of the grid knows nothing of a checkpoint that was offered to the old one, or of a report that waited for it. */
  offerAgain: tell(),
});
export type AttemptRef = Ref<typeof AttemptProtocol>;

/** Its signed result. An output that is too large for the vote lies in the file `output` until the attempt is stopped. */
export interface FinishedAttempt {
  readonly vote: VoteMessage;
  readonly output?: string;
}

export interface FailedAttempt extends AttemptFailure {
  readonly fence: Fence;
  readonly job: string;
  readonly shard: number;
}

/** What an attempt tells the session that it belongs to. */
export interface AttemptOwner {
  checkpoint(message: CheckpointMessage): void;
  finished(result: FinishedAttempt): void;
  failed(failure: FailedAttempt): void;
  /** May be called after the attempt was stopped. `taken` is called when the link has room for the report. */
  report(message: AttemptReportMessage, taken?: () => void): void;
}
