import type { Quantization } from '#contract/inference/quantization.ts';

import { auditCost } from './audit/audit-cost.ts';
import { measureForgeries, swapsCaught } from './audit/forgeries.ts';
import { honestAnswers } from './audit/honest-answers.ts';
import type { Benchmark, Findings } from './benchmark.ts';

/** The number of honest conversations, which have two completions each. */
const HONEST: readonly (readonly [Quantization, conversations: number])[] = [
  ['F16', 25],
  ['BF16', 25],
  ['Q8_0', 50],
  ['Q4_K_M', 10],
];
const SWAPS: readonly (readonly [used: Quantization, claimed: Quantization, completions: number])[] = [
  ['Q4_K_M', 'F16', 60],
  ['Q8_0', 'F16', 20],
  ['Q4_K_M', 'Q8_0', 20],
];
const FORGERIES = 20;

const CAUGHT = { atLeast: 0.99 };
const TARGETS: Findings['targets'] = {
  falseAlarms: { atMost: 0 },
  caughtQ4_K_MAsF16: CAUGHT,
  caughtQ8_0AsF16: CAUGHT,
  alteredCaught: CAUGHT,
  rewordedCaught: CAUGHT,
  halvedCaught: CAUGHT,
  honestAccepted: { atLeast: 1 },
  forgedRefused: CAUGHT,
  replayedRefused: CAUGHT,
  auditToAnswer: { atMost: 0.65 },
};

/** Audits honest and fraudulent completions of a trained model with the grid's own rules, and measures the cost of an audit. */
export const audit: Benchmark = {
  about: 'false alarms and detected forgeries of completion audits, and the cost of an audit beside the completion',
  inParts: true,
  async run({ quick, note, share }) {
    const auditToAnswer = await auditCost(quick ? 1 : 10, share);
    note(`an audit takes ${auditToAnswer} of the time of its completion`);
    const honest = { honestAnswers: 0, falseAlarms: 0 };
    for (const [weights, conversations] of HONEST) {
      const { completions, falseAlarms } = await honestAnswers(weights, quick ? 1 : conversations, share);
      note([`${weights}: ${falseAlarms.length} false alarms in ${completions} honest completions`, ...falseAlarms].join('; '));
      honest.honestAnswers += completions;
      honest.falseAlarms += falseAlarms.length;
    }
    const figures: Record<string, number> = { ...honest };
    for (const [used, claimed, count] of SWAPS) {
      const caught = await swapsCaught(used, claimed, { count: quick ? 1 : count, share });
      note(`${used} passed off as ${claimed}: ${caught} caught`);
      figures[`caught${used}As${claimed}`] = caught;
    }
    // Quantized weights have the widest tolerance.
    Object.assign(figures, await measureForgeries('Q8_0', { count: quick ? 2 : FORGERIES, share }));
    return { figures, ratios: { auditToAnswer }, targets: TARGETS, absent: {} };
  },
};
