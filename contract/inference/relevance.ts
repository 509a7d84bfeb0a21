/** A causal reranker reads a prompt with an instruction, and answers yes or no. */
export function isCausalReranker(architecture = ''): boolean {
  return architecture.startsWith('qwen3');
}

/**
 * A reranker's score, from 0 to 1, for the output of its head in llama.cpp. That is a logit, except for Qwen3, where it is a probability.
 */
export function relevanceOf(output: number, architecture: string): number {
  return isCausalReranker(architecture) ? output : 1 / (1 + Math.exp(-output));
}

/** The logit of a score. It is finite even for 0 and 1. */
export function logitOf(relevance: number): number {
  const within = Math.min(Math.max(relevance, Number.MIN_VALUE), 1 - Number.EPSILON);
  return Math.log(within) - Math.log1p(-within);
}

/** The scores of one request, from 0 to 1. Some servers return logits, which shows as soon as one lies outside that range. */
export function asRelevances(scores: readonly number[]): number[] {
  const areLogits = scores.some((score) => score < 0 || score > 1);
  return scores.map((score) => (areLogits ? relevanceOf(score, '') : score));
}
