import type { JobFailure } from '#contract/jobs/failure.ts';
import type { JobWarning } from '#contract/jobs/job-warnings.ts';

/**
 * Makes untrusted text storable. PostgreSQL rejects U+0000 in text, so one such string would fail a whole commit that also holds other
 * devices' votes.
 */
export function storableText(text: string): string {
  return text.replaceAll('\0', '\uFFFD').toWellFormed();
}

export function storableFailure(failure: JobFailure): JobFailure {
  return { ...failure, message: storableText(failure.message) };
}

export function storableWarning({ text, ...fields }: JobWarning): JobWarning {
  return { ...fields, text: storableText(text) };
}
