import type { CheckpointMessage, VoteMessage } from '#contract/agent/agent-link.ts';
import type { Fence, SignedRequest } from '#contract/primitives.ts';
import { protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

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
  /** A new session of the grid knows nothing of a checkpoint that was offered to the old one. */
  offerAgain: tell(),
});
export type AttemptRef = Ref<typeof AttemptProtocol>;

/** Its signed result. An output that is too large for the vote lies in the file `output` until the attempt is stopped. */
export interface FinishedAttempt {
  readonly vote: VoteMessage;
  readonly output?: string;
}

/** What an attempt tells the session that it belongs to. */
export interface AttemptOwner {
  checkpoint(message: CheckpointMessage): void;
  finished(result: FinishedAttempt): void;
  failed(failure: { fence: Fence; job: string; shard: number; reason: string }): void;
}
