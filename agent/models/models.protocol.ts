import type { z } from 'zod';

import type { StageCommand } from '#contract/agent/stage-link.ts';
import type { LoadPlan } from '#contract/inference/model-settings.ts';
import type { ModelDelivery } from '#contract/agent/agent-link.ts';
import type { GenerateMessage, GenerationRequest } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

export interface LoadOrder {
  readonly model: string;
  readonly sha256: string;
  readonly file?: ModelDelivery | undefined;
  readonly plan: LoadPlan;
  /** The indices of the GPUs to load it on; empty or absent for main memory. */
  readonly gpus?: readonly number[] | undefined;
}

export interface GenerateOrder {
  readonly generation: string;
  readonly model: string;
  readonly request: GenerationRequest;
  readonly tenant?: string | undefined;
  readonly note: string | undefined;
  readonly receipt: z.infer<typeof GenerateMessage>['receipt'];
  readonly announceEnd?: true | undefined;
  readonly drafts?: true | undefined;
  readonly followsHang?: true | undefined;
}

export type ComputeOrder = Pick<GenerateOrder, 'generation' | 'model' | 'tenant' | 'followsHang'> & { readonly task: ModelTask };

/** The models that this machine serves: one inference host process for each that is loaded. */
export const ModelsProtocol = protocol('agent-models', {
  load: tell<LoadOrder>(),
  unload: tell<string>(),
  /** Sends test requests to a loaded model, and reports which of its features work. */
  tryModel: tell<{ model: string; template?: string | undefined }>(),
  /** Ends the generations of these models, and replies when their engines have exited. */
  unloadNow: ask<readonly string[]>(),
  /** Unloads all models, and ends their generations. The text says why, such as that the user has paused the machine. */
  unloadAll: tell<string>(),
  /** Ends the downloads and loads in progress. The text says why. */
  cancelLoads: tell<string>(),
  /** Unloads the models that serve no request, so that their files can be deleted. */
  unloadIdle: tell(),
  /** The machine's limits have changed: unloads the models if they no longer fit. */
  limited: tell(),
  /** Adjusts the budgets for saved conversations, after a new reading of the machine's memory or a new claim on it. */
  reviewMemory: tell<'reading' | 'claim'>(),
  generate: tell<GenerateOrder>(),
  compute: tell<ComputeOrder>(),
  cancel: tell<string>(),
  /** A command about a stage of a split model. */
  stage: tell<StageCommand>(),
  /** The machine's user has arrived or left. */
  inUse: tell(),
  /** The session has ended: cancels the generations that have no log. The next session is told which models are loaded. */
  abandon: tell(),
});
export type ModelsRef = Ref<typeof ModelsProtocol>;
