import type { JobSummary } from '#contract/api/live.ts';
import { shortId } from '#contract/jobs/short-id.ts';

import { onOneLine } from './print.ts';

type Warned = Pick<JobSummary, 'warnings'>;

/** One line for each of a job's warnings, without those that it had `before`. `step` names the job within a pipeline. */
export function warningLines(
  { id, warnings = [] }: Warned & Pick<JobSummary, 'id'>,
  { before, step }: { before?: Warned | undefined; step?: string } = {},
): string[] {
  const added = warnings.filter(({ text }) => before?.warnings?.some((known) => known.text === text) !== true);
  const texts = added.map(({ text }) => text.replaceAll(/(?<=`corpgrid \w+ )JOB\b/g, shortId(id)));
  return texts.map((text) => onOneLine(`warning: ${step === undefined ? '' : `${step}: `}${text}`));
}
