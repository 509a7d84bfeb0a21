import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { SignedAnswer } from '#contract/receipts/answer-receipt.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

import type { SeenAnswer } from './answer-check.ts';

/** An answer that ended, and what its device signed about it. */
export interface FinishedAnswer {
  /** Under which the client knows it. */
  readonly id: string;
  readonly tenant: string;
  readonly modelName: string;
  readonly pool: ModelPoolRef;
  readonly seen: SeenAnswer;
  readonly receipt: SignedAnswer;
  /** So many devices must agree on it, its author included. The asker waits for their word, on the account of its key. */
  readonly quorum?: { readonly devices: number; readonly apiKey: string; readonly asker: GenerationRef };
}

/** Signed answers: checked, kept, and some computed again by others. */
export const AnswersProtocol = protocol('answers', {
  finished: tell<FinishedAnswer>(),
  /** Resolves when everything that came before is in the store. */
  flush: ask(),
});
export type AnswersRef = Ref<typeof AnswersProtocol>;
