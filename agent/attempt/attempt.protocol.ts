import type { CheckpointMessage, FailedFilesOffer, VoteMessage } from '#contract/agent/agent-link.ts';
import type { AttemptReportMessage } from '#contract/agent/attempt-report.ts';
import type { MissingObjects } from '#contract/exec/workspace.ts';
import type { Fence, SignedRequest } from '#contract/primitives.ts';
import { protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

import type { AttemptFailure } from './attempt-failure.ts';

/** One execution of one shard on this machine. */
export const AttemptProtocol = protocol('attempt', {
  /** A queued attempt has got its slot. */
  start: tell(),
  /** From the driver: a checkpoint was written to this file. */
  checkpointMade: tell<{ file: string; steps: number }>(),
  /** Asks the module for a checkpoint as soon as it can make one. */
  checkpointNow: tell(),
  /** Suspends the attempt after a short delay, in which it may make a checkpoint. */
  suspend: tell(),
  resume: tell(),
  /** The grid's reply to the offer of a checkpoint, or of the files of a failure. */
  uploadCheckpoint: tell<{ sha256: string; put: SignedRequest | null; missing?: MissingObjects | undefined }>(),
  /** A new session has started, so a pending checkpoint offer or report must be sent again. */
  offerAgain: tell(),
});
export type AttemptRef = Ref<typeof AttemptProtocol>;

/** An attempt's signed result. What is too large for the vote stays in the `waitingOutputs` of `output` until the attempt is stopped. */
export interface FinishedAttempt {
  readonly vote: VoteMessage;
  readonly output?: string;
  readonly report?: OnlyReport | undefined;
}

/** The report of a successful attempt that has sent no other, and is small enough to travel with the vote. */
export interface OnlyReport {
  readonly message: AttemptReportMessage;
  readonly stdoutIsOutput: boolean;
}

export interface FailedAttempt extends AttemptFailure {
  readonly fence: Fence;
  readonly job: string;
  readonly shard: number;
}

/** The callbacks through which an attempt reports to its session. */
export interface AttemptOwner {
  checkpoint(message: CheckpointMessage): void;
  /** No process of the attempt is left, so its slot is free. */
  vacated(fence: Fence): void;
  finished(result: FinishedAttempt): void;
  failed(failure: FailedAttempt): void;
  /** May be called after the attempt was stopped. `taken` is called when the link has room for the report. */
  report(message: AttemptReportMessage | FailedFilesOffer, taken?: () => void): void;
}
