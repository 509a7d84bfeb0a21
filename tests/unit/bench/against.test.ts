import { expect, it } from 'vitest';

import { compared, runAgainst } from '#bench/support/against.ts';
import { missedOf } from '#bench/benchmark.ts';

const run = (figures: Record<string, number>, missed: string[] = []) => ({
  figures,
  ratios: { toPeer: 2 },
  targets: { seconds: { atMost: 2 } },
  missed,
});

it('divides the figures that both checkouts have, and keeps the targets and missing baselines of this one', () => {
  const own = [run({ seconds: 2, errors: 0, added: 1 }), run({ seconds: 4, errors: 0, added: 1 }, ['seconds', 'baseline ray'])];
  const findings = compared(own, [run({ seconds: 5, errors: 0, removed: 1 }), run({ seconds: 7, errors: 0, removed: 1 })]);
  expect(findings).toMatchObject({ figures: { seconds: 3, errors: 0, added: 1 } });
  expect(findings.ratios).toEqual({ toPeer: 2, secondsToOther: 0.5 });
  expect(missedOf(findings)).toEqual(['seconds', 'baseline ray']);
});

it('refuses a folder that is no checkout', () => {
  expect(() => runAgainst(import.meta.dirname, ['start'], () => {})).toThrow('is no checkout of CorpGrid');
});
