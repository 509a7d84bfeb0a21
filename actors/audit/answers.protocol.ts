import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { SignedAnswer } from '#contract/receipts/answer-receipt.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { DeviceLimits } from '#contract/inference/model-settings.ts';

import type { SeenAnswer } from './answer-check.ts';

/** The longest wait for a statement after its completion has ended, from a device that keeps reporting progress. */
export const MAX_SIGNING_MS = 120_000;

/** A finished completion, and its device's signed statement. */
export interface FinishedAnswer {
  /** The id by which the client knows the completion. */
  readonly id: string;
  readonly tenant: string;
  /** The device pools of the job that sent the prompt. Its audits stay in them. */
  readonly pools?: readonly string[] | undefined;
  readonly deviceLimits?: DeviceLimits | undefined;
  readonly modelName: string;
  readonly pool: ModelPoolRef;
  readonly seen: SeenAnswer;
  readonly receipt: SignedAnswer;
  /** The number of devices that must agree, including the author. `asker` waits for the verdict, and its key pays for the audits. */
  readonly quorum?: { readonly devices: number; readonly apiKey: string; readonly asker: GenerationRef };
}

/** Checks and stores the signed statements of completions, and has other devices audit a share of them. */
export const AnswersProtocol = protocol('answers', {
  finished: tell<FinishedAnswer>(),
  /** The client has the whole completion, and `generation` waits for the device's statement. It stops after `finished`, or gives up. */
  signing: tell<{ id: string; generation: GenerationRef }>(),
  /** Sent to itself when that generation has stopped. */
  signingOver: tell<string>(),
  /** Resolves when all earlier statements are stored, and that of the given completion if it is being signed. */
  flush: ask<string | undefined>(),
});
export type AnswersRef = Ref<typeof AnswersProtocol>;
