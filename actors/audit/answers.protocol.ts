import type { RouteStage } from '#actors/device/models/stage.protocol.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { SignedAnswer } from '#contract/receipts/answer-receipt.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { DeviceLimits } from '#contract/inference/model-settings.ts';

/** The longest wait for a statement after its completion has ended, from a device that keeps reporting progress. */
export const MAX_SIGNING_MS = 120_000;

/**
 * The routes (chains of stages) that an attempt has used, as the DeviceActor of its head (the last stage) assigned them. The first route is
 * empty if another coordinator set it up.
 */
export type Routes = readonly (readonly RouteStage[])[];

/** A completion as the coordinator received it. */
export interface SeenAnswer {
  /** The id of its last attempt. */
  readonly attempt: string;
  /** When that attempt started, in milliseconds since 1970; 0 if unknown. */
  readonly began: number;
  readonly device: string;
  /** The hash that identifies the model's weights and its adapter (`modelIdentityOf`). */
  readonly model: string;
  readonly request: GenerationRequest;
  /** The tokens of all attempts. */
  readonly tokens: readonly number[];
  /** The text of the last attempt. */
  readonly text: string;
  /** The text of the earlier attempts. */
  readonly textBefore: string;
  /** The position at which the last attempt started. */
  readonly tokensFrom: number;
  readonly textFrom: number;
  readonly promptTokens: number;
  /** The context size for prompt and completion together; undefined if unknown. */
  readonly contextSize: number | undefined;
  readonly outcome: 'stop' | 'length';
  /** For a split model: each chain of stages that the last attempt has used. */
  readonly routes?: Routes | undefined;
}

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
