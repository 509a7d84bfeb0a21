import type { LlamaModel } from 'node-llama-cpp';

import type { ReasoningState } from '../../reasoning.ts';
import type { PromptPart } from './tokenizer.ts';

export interface WrittenPrompt {
  readonly parts: readonly PromptPart[];
  readonly place: ReasoningState;
}

/** The names that are one token each, by token. */
export function tokensOf(model: LlamaModel, names: readonly string[]): Map<number, string> {
  return new Map(
    names.flatMap((name) => {
      const [token, ...more] = model.tokenize(name, true);
      return token === undefined || more.length > 0 ? [] : [[token, name]];
    }),
  );
}
