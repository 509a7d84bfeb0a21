import type { LlamaModel, Token } from 'node-llama-cpp';

import { checkVocabulary } from '../../encoder/encoder-input.ts';
import { Failure } from '../failure.ts';
import type { PromptRequest } from './prompt.ts';
import type { PromptPart } from './tokenizer.ts';

/** Longer than the name of any control token. */
const MAX_NAME_LENGTH = 100;

/** A prompt without a chat template: tokens, a text, or the texts before and after a gap to fill. @throws Failure */
export function plainPrompt(model: LlamaModel, { prompt = '', suffix, controlTokens: special = false }: PromptRequest): PromptPart[] {
  if (typeof prompt !== 'string') return checkTokens(model, prompt).map((token) => ({ token }));
  const { bos, shouldPrependBosToken } = model.tokens;
  const needsBos = shouldPrependBosToken && bos !== null && model.tokenize(prompt.slice(0, MAX_NAME_LENGTH), special)[0] !== bos;
  const begin = needsBos ? [{ token: bos }] : [];
  const part = (text: string): PromptPart => ({ text, special, option: undefined });
  if (suffix === undefined) return [...begin, part(prompt)];
  const { prefix: first, suffix: between, middle: end } = model.tokens.infill;
  if (first === null || between === null || end === null)
    throw new Failure('UNSUPPORTED', "it has no fill-in-the-middle tokens, which 'suffix' needs");
  return [...begin, { token: first }, part(prompt), { token: between }, part(suffix), { token: end }];
}

/** @throws Failure for a token that the model does not have */
export function checkTokens(model: LlamaModel, tokens: readonly number[]): Token[] {
  return checkVocabulary(tokens, model.fileInfo.metadata.tokenizer?.ggml?.tokens.length ?? 0) as Token[];
}
