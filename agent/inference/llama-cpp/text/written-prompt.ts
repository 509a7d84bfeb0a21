import type { LlamaModel } from 'node-llama-cpp';

import type { ReasoningState } from '../../reasoning.ts';
import type { PromptPart } from './tokenizer.ts';

export interface WrittenPrompt {
  readonly parts: readonly PromptPart[];
  /** Whether the prompt ends inside the model's reasoning, after it, or before the model has chosen. */
  readonly place: ReasoningState;
}

/** Maps token to name, for each of the names that the model reads as a single token. */
export function tokensOf(model: LlamaModel, names: readonly string[]): Map<number, string> {
  return new Map(
    names.flatMap((name) => {
      const [token, ...more] = model.tokenize(name, true);
      return token === undefined || more.length > 0 ? [] : [[token, name]];
    }),
  );
}
