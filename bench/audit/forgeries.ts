import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { Quantization } from '#contract/inference/quantization.ts';
import { randomFrom } from '#tests/support/gguf/random-weights.ts';

import { type BenchmarkOptions, rounded } from '../benchmark.ts';
import { type Answered, type AuditedModel, together } from './audited-model.ts';
import { altered, forged, halved, isAccepted, replayed, reworded, steered } from './frauds.ts';
import { requests } from './requests.ts';
import { VOCABULARY, withTrained } from './trained-model.ts';
import { flagsOn, shareOf } from './verdicts.ts';

const STREAMS = 4;
const TOKENS = 24;

export interface ForgeryOptions {
  /** The number of completions with each fraud. */
  readonly count: number;
  readonly share?: BenchmarkOptions['share'];
}

function requestsOf({ count, share = (all) => all }: ForgeryOptions): readonly GenerationRequest[] {
  return share(requests(count, { random: randomFrom(11), methods: 'usual', maxTokens: TOKENS }));
}

async function caughtOf(answers: readonly Answered[], auditor: AuditedModel): Promise<number> {
  return rounded((await flagsOn(answers, auditor)).length / answers.length);
}

/** The share of completions that the audit flags, if a device computes them with other weights than it claims. */
export async function swapsCaught(used: Quantization, claimed: Quantization, options: ForgeryOptions): Promise<number> {
  const answers = await withTrained(used, STREAMS, (author) => together(STREAMS, requestsOf(options), (request) => author.answer(request)));
  return withTrained(claimed, 2, (auditor) => caughtOf(answers, auditor));
}

/** The detected share of each fraud by a device that has the right weights. */
export function measureForgeries(weights: Quantization, options: ForgeryOptions): Promise<Record<string, number>> {
  const random = randomFrom(5);
  return withTrained(weights, STREAMS, (author) =>
    withTrained(weights, 2, async (auditor) => {
      const answers = await together(STREAMS, requestsOf(options), (request) => author.answer(request));
      const caught = async (fraud: (answer: Answered) => Promise<Answered>): Promise<number> =>
        caughtOf(await together(STREAMS, answers, fraud), auditor);
      return {
        ...receipts(answers, author, auditor),
        alteredCaught: await caught((answer) => altered(author, answer, VOCABULARY, random)),
        steeredCaught: await caught((answer) => steered(author, answer, random)),
        rewordedCaught: await caught(async (answer) => reworded(answer)),
        halvedCaught: await caught((answer) => halved(author, answer)),
      };
    }),
  );
}

/** The checks of receipts that the grid makes before it stores them, without recomputing anything. */
function receipts(answers: readonly Answered[], { key }: AuditedModel, otherDevice: AuditedModel): Record<string, number> {
  const accepted = (change: (answer: Answered, n: number) => Answered): boolean[] =>
    answers.map((answer, n) => isAccepted(change(answer, n), key.publicKey));
  return {
    honestAccepted: shareOf(
      accepted((answer) => answer),
      true,
    ),
    forgedRefused: shareOf(
      accepted((answer, n) => forged(answer, otherDevice, n)),
      false,
    ),
    replayedRefused: shareOf(
      accepted((answer, n) => replayed(answer, answers.at(n - 1) ?? answer, n)),
      false,
    ),
  };
}
