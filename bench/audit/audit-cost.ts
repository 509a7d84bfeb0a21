import { randomFrom } from '#tests/support/gguf/random-weights.ts';

import { type BenchmarkOptions, median, rounded } from '../benchmark.ts';
import { requests } from './requests.ts';
import { withTrained } from './trained-model.ts';

/** The time of an audit divided by that of its completion. The two alternate, so that each is timed alone. */
export function auditCost(rounds: number, share: BenchmarkOptions['share']): Promise<number> {
  return withTrained('Q8_0', 1, (author) =>
    withTrained('Q8_0', 1, async (auditor) => {
      const ratios: number[] = [];
      for (const request of share(requests(rounds, { random: randomFrom(9), methods: 'usual', maxTokens: 96 }))) {
        const from = performance.now();
        const answer = await author.answer(request);
        const between = performance.now();
        await auditor.recompute(answer);
        ratios.push((performance.now() - between) / (between - from));
      }
      return rounded(median(ratios));
    }),
  );
}
