import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { GridError } from '#runtime/errors.ts';
import { isRefOfParts, refOfParts } from '#runtime/files/file-set-parts.ts';

/** @throws GridError BAD_SPEC if the `object` of a bundle is not the name of its parts */
export function checkParts({ bundles = [] }: Pick<JobSpec, 'bundles'>): void {
  for (const [n, { object, parts }] of bundles.entries()) {
    if (parts === undefined || isRefOfParts(object, parts)) continue;
    const path = `bundles[${n}].object`;
    throw new GridError('BAD_SPEC', `${path}: it does not match \`parts\``, {
      path,
      fix: `set it to ${JSON.stringify(refOfParts(parts))}`,
    });
  }
}
