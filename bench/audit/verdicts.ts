import { SAME_ENGINE_TOLERANCE } from '#actors/audit/judgement.ts';
import { compareAnswer } from '#actors/audit/recomputed.ts';

import { rounded } from '../benchmark.ts';
import { type Answered, type AuditedModel, together } from './audited-model.ts';

/** Audits completions by the grid's own rules, and returns the reason for each one that is flagged. */
export async function flagsOn(answers: readonly Answered[], auditor: AuditedModel): Promise<string[]> {
  const found = await together(auditor.sequences, answers, async (answer) =>
    compareAnswer(answer.seen, answer.receipt.statement, await auditor.recompute(answer), SAME_ENGINE_TOLERANCE),
  );
  return found.flatMap(({ right, why, doubt }) => (right ? (doubt ?? []) : why));
}

export function shareOf(all: readonly boolean[], wanted: boolean): number {
  return rounded(all.filter((each) => each === wanted).length / all.length);
}
