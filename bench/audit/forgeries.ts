import { randomFrom } from '#tests/support/gguf/random-weights.ts';

import type { BenchmarkOptions } from '../benchmark.ts';
import { type Answered, type AuditedModel, together, withModel } from './audited-model.ts';
import { altered, forged, halved, isAccepted, replayed, reworded, steered } from './frauds.ts';
import type { Variant } from './model-variants.ts';
import { requests } from './requests.ts';
import { shareOf, verdictsOn } from './verdicts.ts';

const SWAPPED: readonly Variant[] = ['pruned', 'retrained', 'fourBits', 'eightBits'];
const VOCABULARY = 512;

export interface ForgeryOptions extends Pick<BenchmarkOptions, 'note' | 'share'> {
  readonly count: number;
  /** The weight type of the requested model. Types with fewer bits get a larger tolerance. */
  readonly weights: Variant | null;
  readonly model: string;
  readonly fileOf: (weights: Variant | null) => string;
}

/**
 * Tries every fraud on the same greedy and seeded requests of 100 tokens. A swapped model must be caught even if it generates the same
 * tokens; the figures that end in `Same` count those cases.
 */
export async function measureForgeries({
  count,
  weights: wanted,
  model: hash,
  fileOf,
  note,
  share,
}: ForgeryOptions): Promise<Record<string, number>> {
  const random = randomFrom(11);
  const asked = share(requests(count, { random, kinds: 'seeded', lengths: [100, 100] }));
  const serving = (weights: Variant | null, device: string) => {
    return { modelPath: fileOf(weights), model: hash, device, contextSize: 512, threads: 1, sequences: 4 };
  };
  const figures: Record<string, number> = { fraudsOfEachKind: asked.length };
  await withModel(serving(wanted, 'dev-auditor'), async (auditor) => {
    const catching = async (name: string, model: AuditedModel, answer: (n: number) => Promise<Answered> | Answered): Promise<void> => {
      const { right } = await verdictsOn(asked, { model, auditor, answer: (_request, n) => answer(n) });
      figures[`${name}Caught`] = shareOf(right, false);
      note(`${name}: ${figures[`${name}Caught`]} caught`);
    };
    let answers: readonly Answered[] = [];
    const at = (n: number): Answered => answers[n] as Answered; // there is one for each request
    await withModel(serving(wanted, 'dev-own'), async (own) => {
      answers = await together(own.sequences, asked, (request) => own.answer(request));
      Object.assign(figures, receipts(answers, own, auditor));
      await catching('altered', own, (n) => altered(own, at(n), VOCABULARY, random));
      await catching('steered', own, (n) => steered(own, at(n), random));
      await catching('reworded', own, (n) => reworded(at(n)));
      await catching('halved', own, (n) => halved(own, at(n)));
    });
    for (const variant of SWAPPED.filter((each) => each !== wanted)) {
      let same = 0;
      await withModel(serving(variant, `dev-${variant}`), (other) =>
        catching(variant, other, async (n) => {
          const answer = await other.answer(at(n).seen.request);
          if (answer.seen.tokens.join() === at(n).seen.tokens.join()) same += 1;
          return answer;
        }),
      );
      figures[`${variant}Same`] = same;
    }
  });
  return figures;
}

/** The checks of receipts that the grid makes before it stores them, without recomputing anything. */
function receipts(answers: readonly Answered[], { key }: AuditedModel, otherDevice: AuditedModel): Record<string, number> {
  const accepted = (change: (answer: Answered, n: number) => Answered): boolean[] =>
    answers.map((answer, n) => isAccepted(change(answer, n), key.publicKey));
  return {
    honestAccepted: shareOf(accepted((answer) => answer), true),
    forgedRefused: shareOf(accepted((answer, n) => forged(answer, otherDevice, n)), false),
    replayedRefused: shareOf(accepted((answer, n) => replayed(answer, answers.at(n - 1) ?? answer, n)), false),
  }; // prettier-ignore
}
