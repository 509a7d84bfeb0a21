import { randomFrom } from '#tests/support/gguf/random-weights.ts';

import { type BenchmarkOptions, median, rounded } from '../benchmark.ts';
import { CONTEXT, VOCABULARY } from '../inference/random-model.ts';
import { type AuditedModel, withModel } from './audited-model.ts';
import { requests } from './requests.ts';
import { distributionsOf, type Verdicts, verdictsOn, wrongOf } from './verdicts.ts';

export interface LargerFindings {
  readonly auditToAnswer: number;
  readonly figures: Record<string, number>;
}

interface Load extends Pick<BenchmarkOptions, 'share'> {
  readonly rounds: number;
}

/** Measures a model of 134 million 8-bit weights with a vocabulary of 32,000, on one thread. */
export async function largerModel(modelPath: string, hash: string, load: Load): Promise<LargerFindings> {
  const options = { modelPath, model: hash, contextSize: CONTEXT, threads: 1, sequences: 1 };
  return withModel({ ...options, device: 'dev-random' }, (model) =>
    withModel({ ...options, device: 'dev-other' }, (auditor) => inTurn(model, auditor, load)),
  );
}

/**
 * Alternates completions and audits, so that each is timed alone. It then audits a second turn, for which the device has the first one
 * cached while the auditor computes everything again.
 */
async function inTurn(model: AuditedModel, auditor: AuditedModel, { rounds, share }: Load): Promise<LargerFindings> {
  const random = randomFrom(9);
  const randomTokens = (tokens: number): number[] => Array.from({ length: tokens }, () => 400 + Math.floor(random() * (VOCABULARY - 400)));
  const pairs: number[] = [];
  const found: Verdicts[] = [];
  for (const request of share(requests(rounds, { random, kinds: 'seeded', lengths: [96, 96] }))) {
    const prompt = randomTokens(32);
    const from = performance.now();
    const answer = await model.answer({ ...request, prompt });
    const between = performance.now();
    found.push(await verdictsOn([answer], { model, auditor, answer: (same) => same }));
    pairs.push((performance.now() - between) / (between - from));
    const more = { ...request, prompt: [...prompt, ...answer.seen.tokens, ...randomTokens(20)] };
    found.push(await verdictsOn([more], { model, auditor, answer: (next) => model.answer(next) }));
  }
  const falseAlarms = found.reduce((sum, each) => sum + wrongOf(each), 0);
  return { auditToAnswer: rounded(median(pairs)), figures: { largerFalseAlarms: falseAlarms, ...distributionsOf('larger', found) } };
}
