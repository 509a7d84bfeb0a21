import { randomFrom } from '#tests/support/gguf/random-weights.ts';

import type { BenchmarkOptions } from '../benchmark.ts';
import { withModel } from './audited-model.ts';
import type { Variant } from './model-variants.ts';
import { requests } from './requests.ts';
import { distributionsOf, type Verdicts, verdictsOn, wrongOf } from './verdicts.ts';

interface Load {
  readonly threads: number;
  /** The number of concurrent completions. */
  readonly sequences: number;
  readonly answers: number;
}

/** The loads for each weight type. Few use two threads, which are slow on a busy machine. */
const LOADS: readonly { readonly weights: Variant | null; readonly loads: readonly Load[] }[] = [
  {
    weights: null,
    loads: [
      { threads: 1, sequences: 8, answers: 250 },
      { threads: 1, sequences: 1, answers: 200 },
      { threads: 1, sequences: 4, answers: 150 },
      { threads: 2, sequences: 3, answers: 100 },
    ],
  },
  { weights: 'sixteenBits', loads: [{ threads: 1, sequences: 2, answers: 150 }] },
  { weights: 'eightBits', loads: [{ threads: 1, sequences: 2, answers: 150 }] },
];
/** A quick run has one load per weight type, with this many completions. */
const QUICK = 16;

export interface HonestOptions extends BenchmarkOptions {
  /** SHA-256 of the file that all claim to serve. */
  readonly model: string;
  /** The file of the trained model with this weight type, or the original for null. */
  readonly fileOf: (weights: Variant | null) => string;
}

/** Generates honest completions with every sampling method, and audits them on a device with a different load. */
export async function honestAnswers({ quick, model: hash, fileOf, note, share }: HonestOptions): Promise<Record<string, number>> {
  const random = randomFrom(3);
  const all: Verdicts[] = [];
  for (const { weights, loads } of LOADS) {
    const base = { modelPath: fileOf(weights), model: hash, contextSize: 512 };
    await withModel({ ...base, device: 'dev-auditor', threads: 1, sequences: 4 }, async (auditor) => {
      for (const { threads, sequences, answers } of quick ? loads.slice(0, 1) : loads) {
        const asked = share(requests(quick ? QUICK : answers, { random, kinds: 'all', lengths: [20, 160] }));
        const verdicts = await withModel({ ...base, device: 'dev-honest', threads, sequences }, (model) =>
          verdictsOn(asked, { model, auditor, answer: (request) => model.answer(request) }),
        );
        all.push(verdicts);
        const { worstMax = 0, likelihoodsMax = 0 } = distributionsOf('', [verdicts]);
        const name = `${asked.length} honest completions of ${weights ?? 'the trained model'}, ${threads} threads, ${sequences} at once`;
        note(`${name}: ${wrongOf(verdicts)} false alarms; at most ${worstMax} and ${likelihoodsMax} off`);
      }
    });
  }
  const answers = all.reduce((sum, { right }) => sum + right.length, 0);
  return { honestAnswers: answers, falseAlarms: all.reduce((sum, each) => sum + wrongOf(each), 0), ...distributionsOf('honest', all) };
}
