import { MAX_TOKENIZED } from '#contract/inference/model-task.ts';
import { MAX_TEXT_LENGTH } from '#contract/inference/token-fields.ts';

export const TOO_MANY_TOKENS = `the text has more than ${MAX_TOKENIZED} tokens; send it in parts`;

/** Why the result of a tokenizer task does not fit into one message, or null. */
export function sizeProblem({ tokens = [], text = '' }: { readonly tokens?: readonly number[]; readonly text?: string }): string | null {
  if (tokens.length > MAX_TOKENIZED) return TOO_MANY_TOKENS;
  return text.length > MAX_TEXT_LENGTH ? `the text has more than ${MAX_TEXT_LENGTH} characters; send the tokens in parts` : null;
}
