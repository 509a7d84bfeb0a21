import { isDeepStrictEqual } from 'node:util';

import { needsOf, type JobSpec } from '#contract/jobs/job-spec.ts';

/**
 * Whether the job on record was made from this spec: then it was sent again, and is not another one under the same id. Whose the job is
 * stands in its row. Of one that works on the outputs of another job, these have taken that job's place once it began.
 */
export function isMadeFrom(recorded: JobSpec, sent: JobSpec): boolean {
  const hasBegun = 'outputsOf' in sent.shards && 'inputs' in recorded.shards;
  const spec = hasBegun ? { ...sent, needs: needsOf(sent), shards: recorded.shards } : sent;
  return isDeepStrictEqual(asKept(recorded), asKept(spec));
}

function asKept(spec: JobSpec): unknown {
  return JSON.parse(JSON.stringify({ ...spec, tenant: undefined }));
}
