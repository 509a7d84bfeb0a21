import type { SamplingOptions } from '#contract/inference/sampling.ts';

/** What samplers and audits share about the sampling options. */

/** The model's probability of each token, before biases and filters. */
export type Distribution = ReadonlyMap<number, number>;

export type Filters = Pick<
  SamplingOptions,
  'temperature' | 'topP' | 'topK' | 'minP' | 'frequencyPenalty' | 'presencePenalty' | 'logitBias' | 'seed'
>;

/** Whether a frequency or presence penalty applies. */
export function isPenalised({ frequencyPenalty = 0, presencePenalty = 0 }: Filters): boolean {
  return frequencyPenalty !== 0 || presencePenalty !== 0;
}

/** Whether a draw orders the tokens by id instead of by probability. */
export function isDrawnById({ topK = 0, topP }: Filters): boolean {
  return topK === 0 && topP >= 1;
}

/** The changes that OpenAI's penalties and biases make to the logits, given how often each token has occurred. */
export function logitChanges(filters: Filters, counts: ReadonlyMap<number, number>): ReadonlyMap<number, number> {
  const { frequencyPenalty = 0, presencePenalty = 0, logitBias = [] } = filters;
  const changes = new Map<number, number>();
  for (const { token, bias } of logitBias) changes.set(token, bias);
  if (!isPenalised(filters)) return changes;
  for (const [token, count] of counts) changes.set(token, (changes.get(token) ?? 0) - count * frequencyPenalty - presencePenalty);
  return changes;
}

/** An error message if a bias names a token outside the vocabulary, and otherwise null. */
export function biasProblem({ logitBias }: Pick<Filters, 'logitBias'>, vocabularySize: number): string | null {
  const bad = logitBias?.find(({ token }) => token >= vocabularySize);
  return bad === undefined ? null : `logit_bias names the token ${bad.token}, and the model has ${vocabularySize} tokens`;
}
