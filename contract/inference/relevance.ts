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

/** Some servers return logits, which shows as soon as one lies outside the range from 0 to 1. */
export function areLogits(scores: readonly number[]): boolean {
  return scores.some((score) => score < 0 || score > 1);
}

/** The scores of one request or table, from 0 to 1. */
export function asRelevances(scores: readonly number[]): number[] {
  return areLogits(scores) ? scores.map((score) => relevanceOf(score, '')) : [...scores];
}
