import { z } from 'zod';

import type { TokenLogprob } from '#contract/inference/generation.ts';

/** What OpenAI reports for a probability of 0. llama-server writes null. */
const LOWEST = -9_999;
const MAX_TOKEN_BYTES = 1_024;

const Logprob = z.number().nullable();
const Likelihood = z.object({ token: z.string(), logprob: Logprob, bytes: z.array(z.int()).nullish() });

/** The log-probabilities of one event. A chat has `content`, and a text completion the other fields. */
export const Logprobs = z.object({
  content: z
    .array(Likelihood.extend({ top_logprobs: z.array(Likelihood).nullish() }))
    .max(4_096)
    .nullish(),
  tokens: z.array(z.string()).max(4_096).nullish(),
  token_logprobs: z.array(Logprob).nullish(),
  top_logprobs: z.array(z.record(z.string(), Logprob).nullable()).nullish(),
});

/** Servers report no token ids, and no API shows them. */
function likelihoodOf({ token, logprob, bytes }: z.infer<typeof Likelihood>): Omit<TokenLogprob, 'top'> {
  return {
    token: 0,
    logprob: Math.min(0, logprob ?? LOWEST),
    bytes: Uint8Array.from(bytes ?? Buffer.from(token)).slice(0, MAX_TOKEN_BYTES),
  };
}

export function logprobsOf(given: z.infer<typeof Logprobs>, alternatives: number): TokenLogprob[] {
  const ofText = (given.tokens ?? []).map((token, at) => ({
    token,
    logprob: given.token_logprobs?.[at] ?? null,
    top_logprobs: Object.entries(given.top_logprobs?.[at] ?? {}).map(([other, logprob]) => ({ token: other, logprob })),
  }));
  return (given.content ?? ofText).map((one) => {
    const top = (one.top_logprobs ?? []).map(likelihoodOf).sort((a, b) => b.logprob - a.logprob);
    return { ...likelihoodOf(one), top: top.slice(0, alternatives) };
  });
}
