import type { GenerationFailure } from '#contract/inference/generation-end.ts';

import type { GenerationAttempt } from './attempt.ts';
import type { GenerationResult } from './generation-sink.ts';
import type { WorkFailure } from './generation-work.ts';

/**
 * One open completion or model task.
 *
 *   waiting ──replica──▶ generating ──last token──▶ ended
 *      ▲                   │    ├──last token, before its statement──▶ signing ──statement, or none in time──▶ ended
 *      │                   │    └──last token, with a quorum──▶ confirming ──verdict──▶ ended
 *      └─lost, preempted───┘
 *   generating ──its device is drained, unreachable or needed by its user, and another replica is found──▶ generating
 *   any but signing ──cancelled, refused, timed out──▶ ended
 *
 * Every attempt resumes at the end of the token log. In `confirming`, the AnswersActor has other devices compute the completion again.
 * In `signing`, the client has the whole completion, its usage is recorded and its slot is free.
 */
export type Phase =
  | { readonly name: 'waiting' }
  | { readonly name: 'generating'; readonly attempt: GenerationAttempt }
  | { readonly name: 'confirming'; readonly result: GenerationResult }
  | Signing
  | { readonly name: 'ended' };

/** The end as the device announced it, which its statement must match. */
export interface Signing {
  readonly name: 'signing';
  readonly attempt: GenerationAttempt;
  readonly outcome: 'stop' | 'length';
  readonly promptTokens: number;
}

/** Whether the sink has had its last call. */
export function isDelivered({ name }: Phase): boolean {
  return name === 'signing' || name === 'ended';
}

/** A request ends when this many engines have failed while running it: the request may be the cause. */
const MAX_ENGINES_LOST = 2;

/** What a generation's attempts have cost so far, and which devices it avoids. */
export class AttemptHistory {
  started = 0;
  /** Attempts that were lost. Preemption by the queue does not count. */
  lost = 0;
  /** Attempts that the generation left although they could have continued. */
  left = 0;
  enginesLost = 0;
  lastFailure: WorkFailure | null = null;
  /** Devices that lost an attempt. They are tried again after a pause. */
  readonly failedOn = new Set<string>();
  /** Devices that cannot or must not serve the request. */
  readonly unfit: Set<string>;

  constructor(excluded: readonly string[]) {
    this.unfit = new Set(excluded);
  }

  get excluded(): string[] {
    return [...this.unfit, ...this.failedOn];
  }
}

/** What follows from an attempt that its device reports as failed. */
export type FailureStep =
  /** Another device may work. It does not count as a lost attempt. */
  | 'unfit'
  | 'retry'
  /** The request is invalid, and is not charged. */
  | 'refuse'
  /** The request crashed the engine. Its tokens so far are charged. */
  | 'refuse and charge'
  | 'too many engines lost';

/** Whether an agent's failure code means that the engine's process is gone. */
export function isEngineLoss(code: GenerationFailure): boolean {
  return code === 'HOST_LOST' || code === 'HOST_SILENT' || code === 'OUT_OF_MEMORY';
}

/** @param enginesLost including this failure */
export function stepAfterFailure(code: GenerationFailure, retryable: boolean, enginesLost: number): FailureStep {
  if (code === 'UNSUPPORTED') return 'unfit';
  if (!retryable) return isEngineLoss(code) ? 'refuse and charge' : 'refuse';
  // The agent could not tell which request was the cause.
  return isEngineLoss(code) && enginesLost >= MAX_ENGINES_LOST ? 'too many engines lost' : 'retry';
}
