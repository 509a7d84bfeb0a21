import { rounded } from '../benchmark.ts';

import { type Answered, type AuditedModel, together } from './audited-model.ts';
import { isFoundRight } from './frauds.ts';

/** The results of auditing many completions with the grid's own rules. */
export interface Verdicts {
  readonly right: readonly boolean[];
  /** Per completion, in logits: the largest gap, the sum of all gaps, and the distance of the final likelihoods. */
  readonly worst: readonly number[];
  readonly sums: readonly number[];
  readonly likelihoods: readonly number[];
}

/** Generates and audits completions, with both processes working concurrently. */
export async function verdictsOn<T>(
  items: readonly T[],
  {
    model,
    auditor,
    answer,
  }: { model: AuditedModel; auditor: AuditedModel; answer: (item: T, index: number) => Promise<Answered> | Answered },
): Promise<Verdicts> {
  const found = await together(model.sequences + auditor.sequences, items, async (item, index) => {
    const answered = await answer(item, index);
    const recomputed = await auditor.recompute(answered);
    const places = recomputed.gaps.slice(0, answered.seen.tokens.length + 1);
    return {
      right: isFoundRight(answered, recomputed),
      worst: Math.max(...places),
      sum: places.reduce((sum, gap) => sum + gap, 0),
      likelihoods: recomputed.gaps[places.length] ?? 0,
    };
  });
  return {
    right: found.map(({ right }) => right),
    worst: found.map(({ worst }) => worst),
    sums: found.map(({ sum }) => sum),
    likelihoods: found.map(({ likelihoods }) => likelihoods),
  };
}

export function wrongOf({ right }: Verdicts): number {
  return right.filter((each) => !each).length;
}

export function shareOf(all: readonly boolean[], wanted: boolean): number {
  return rounded(all.filter((each) => each === wanted).length / all.length);
}

/** The median, 99th percentile and maximum of each distribution, with `name` as the prefix. */
export function distributionsOf(name: string, all: readonly Verdicts[]): Record<string, number> {
  const called = (what: string): string => (name === '' ? what : `${name}${what.charAt(0).toUpperCase()}${what.slice(1)}`);
  const of = (what: string, values: readonly number[]): Record<string, number> => {
    const sorted = values.toSorted((a, b) => a - b);
    const at = (share: number): number => rounded(sorted[Math.min(sorted.length - 1, Math.floor(share * sorted.length))] ?? 0);
    return { [`${called(what)}P50`]: at(0.5), [`${called(what)}P99`]: at(0.99), [`${called(what)}Max`]: at(1) };
  };
  return {
    ...of('worst', all.flatMap(({ worst }) => worst)),
    ...of('sum', all.flatMap(({ sums }) => sums)),
    ...of('likelihoods', all.flatMap(({ likelihoods }) => likelihoods)),
  }; // prettier-ignore
}
