import type { FailedAttempt, FinishedAttempt } from '#agent/attempt/attempt.protocol.ts';
import type { BulkActivity } from '#agent/bulk/bulk-work.ts';
import type { CheckpointMessage, ToAgent } from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { Fence } from '#contract/primitives.ts';
import type { Context } from '#runtime/actor/actor.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

export interface LinkReport {
  readonly connected: boolean;
  readonly running: number;
  readonly unsettledVotes: number;
}

/** An attempt that has started. */
export interface RunningShard {
  readonly job: string;
  readonly name: string;
  readonly shard: number;
  readonly tenant: string;
  readonly submittedBy: string;
  /** What the attempt has reserved. */
  readonly cores: number;
  readonly memoryMiB: number;
  /** ms since 1970. */
  readonly startedAt: number;
  readonly suspended: boolean;
  /** While the attempt is suspended: since when, in ms since 1970, and the memory that it keeps, or null if that was not measured. */
  readonly suspendedAt?: number;
  readonly keptBytes?: number | null;
  /** The grid has suspended it, for other work or because its job is paused. */
  readonly displaced?: true;
}

/** What the machine's user is told about the link and its work. */
export interface LinkActivity {
  readonly isConnected: boolean;
  readonly isDraining: boolean;
  readonly isTooHot: boolean;
  readonly vitals: Vitals;
  readonly shards: readonly RunningShard[];
  readonly transfers?: readonly BulkActivity[];
  /** Results have yet to reach the grid. */
  readonly hasVotes: boolean;
}

/** The agent's side of the link. It carries out commands, keeps votes until they are settled, and sends heartbeats. */
export const LinkProtocol = protocol('link', {
  opened: tell<{ resumed: boolean }>(),
  /** From the link. `consumed` frees the sender's flow-control window, once the command was carried out or refused. */
  message: tell<{ message: ToAgent; consumed: () => void }>(),
  suspended: tell(),
  refused: tell<{ reason: string; final: boolean }>(),
  /** From attempts. */
  checkpoint: tell<CheckpointMessage>(),
  saved: tell<{ fence: Fence; problem: string | undefined }>(),
  vacated: tell<Fence>(),
  finished: tell<FinishedAttempt>(),
  failed: tell<FailedAttempt>(),
  /** A new reading of the machine's vitals. */
  vitals: tell<Vitals>(),
  report: ask<void, LinkReport>(),
  activity: ask<void, LinkActivity>(),
  /** The agent is stopping: releases the attempts after a last checkpoint. It is repeated until the reply is `done`. */
  handBack: ask<void, HandBackStep>(),
  unloadIdleModels: tell(),
  /** The files in use exceed a new disk limit: gives up all attempts and models. Those that fit the limit come back. */
  diskExceeded: tell(),
});
export type LinkContext = Context<typeof LinkProtocol>;
export type HandBackStep = 'saving' | 'saving-briefly' | 'delivering-session' | 'delivering' | 'sending' | 'done';
export type LinkRef = Ref<typeof LinkProtocol>;
