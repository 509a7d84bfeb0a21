import type { JobSummary } from '#contract/api/live.ts';

import { onOneLine } from './print.ts';

type Warned = Pick<JobSummary, 'warning'>;

/** One line for each of a job's warnings, without those that it had `before`. `step` names the job within a pipeline. */
export function warningLines({ warning }: Warned, { before, step }: { before?: Warned | undefined; step?: string } = {}): string[] {
  const known = before?.warning?.split('\n') ?? [];
  const lines = warning?.split('\n').filter((line) => !known.includes(line)) ?? [];
  return lines.map((line) => onOneLine(`warning: ${step === undefined ? '' : `${step}: `}${line}`));
}
