import type { z } from 'zod';

import type { LoadPlan } from '#contract/inference/model-settings.ts';
import type { ModelDelivery } from '#contract/agent/agent-link.ts';
import type { GenerateMessage, GenerationRequest, ModelTask } from '#contract/inference/generation.ts';
import { protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

export interface LoadOrder {
  readonly model: string;
  readonly sha256: string;
  readonly file?: ModelDelivery | undefined;
  readonly plan?: LoadPlan | undefined;
  /** Whose memory it gets, of this machine's; none or left out: the machine's own. */
  readonly gpus?: readonly number[] | undefined;
}

/** The models that this machine serves: one inference host process for each that is loaded. */
export const ModelsProtocol = protocol('agent-models', {
  load: tell<LoadOrder>(),
  unload: tell<string>(),
  /** The owner of this machine wants it back: nothing of a model stays in its memory, and what is being generated ends. */
  unloadAll: tell(),
  generate: tell<{
    generation: string;
    model: string;
    request: GenerationRequest;
    tenant?: string | undefined;
    note: string | undefined;
    receipt: z.infer<typeof GenerateMessage>['receipt'];
  }>(),
  compute: tell<{ generation: string; model: string; task: ModelTask; tenant?: string | undefined }>(),
  cancel: tell<string>(),
  /** Somebody came to this machine, or left it. */
  inUse: tell(),
  /** The session that asked for them is over: nobody waits for what is being generated, but for what has a log. The next one hears what is loaded. */
  abandon: tell(),
});
export type ModelsRef = Ref<typeof ModelsProtocol>;
