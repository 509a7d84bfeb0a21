import type {
  AttemptEvent,
  AttemptRecall,
  AttemptReport,
  CheckpointEvent,
  FailedFilesEvent,
  PlacedLease,
} from '#actors/job/job-events.protocol.ts';
import type { Fence } from '#contract/primitives.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

/** Attempts of a job's shards, from the first lease of each shard to its provisional result. */
export const ShardProtocol = protocol('shard', {
  leased: tell<PlacedLease[]>(),
  /** Attempts that their devices hold: after a restart or a silence, and when they are suspended or resumed. */
  held: tell<AttemptReport[]>(),
  recall: tell<AttemptRecall>(),
  attempt: tell<AttemptEvent>(),
  /** The attempt has finished, and the object store has no room for its output. */
  outputWaits: tell<Fence>(),
  /** From a device that runs an attempt of the job. */
  checkpoint: tell<CheckpointEvent>(),
  failedFiles: tell<FailedFilesEvent>(),
  /** Attempts whose votes are committed, and accepted shards, whose remaining attempts are stopped. */
  decided: tell<{ voted: Fence[]; settled: number[] }>(),
  /** The job's client no longer wants this shard: its live attempts are stopped, and count as failed. */
  stopShard: tell<number>(),
  /** Stops and releases the shard's live attempts, and replies with their number. */
  restart: ask<number, number>(),
  /** Asks the live attempts of an interactive session for their result, and replies whether there are any. */
  endSession: ask<void, boolean>(),
  timeLimitChanged: tell(),
  /** The leased attempts. */
  running: ask<void, { index: number; device: string }[]>(),
  /** The job has ended: the actor stops all attempts, and then itself. */
  ended: tell<'superseded' | 'cancelled'>(),
});
export type ShardRef = Ref<typeof ShardProtocol>;
