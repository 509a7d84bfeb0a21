import type { Quantization } from '#contract/inference/quantization.ts';
import { randomFrom } from '#tests/support/gguf/random-weights.ts';

import type { BenchmarkOptions } from '../benchmark.ts';
import { together } from './audited-model.ts';
import { question, requests } from './requests.ts';
import { withTrained } from './trained-model.ts';
import { flagsOn } from './verdicts.ts';

const STREAMS = 4;
const TOKENS = 24;

export interface HonestFindings {
  readonly completions: number;
  /** The audit's reason for each completion that it flagged. */
  readonly falseAlarms: readonly string[];
}

/**
 * Audits both exchanges of honest conversations with every sampling method. The author computes several streams together, and has the first
 * exchange cached token by token. The auditor has other prefixes cached, and reads the rest in batches, so the two round differently.
 */
export async function honestAnswers(
  weights: Quantization,
  conversations: number,
  share: BenchmarkOptions['share'] = (all) => all,
): Promise<HonestFindings> {
  const random = randomFrom(3);
  const asked = requests(conversations, { random, methods: 'all', maxTokens: TOKENS }).map((first) => ({
    first,
    next: question(random, 1),
  }));
  const exchanges = await withTrained(weights, STREAMS, (author) =>
    together(STREAMS, share(asked), async ({ first, next }) => {
      const answer = await author.answer(first);
      const messages = [...(first.messages ?? []), { role: 'assistant' as const, content: answer.seen.text }, next];
      return [answer, await author.answer({ ...first, messages })];
    }),
  );
  const answers = exchanges.flat();
  return { completions: answers.length, falseAlarms: await withTrained(weights, 2, (auditor) => flagsOn(answers, auditor)) };
}
