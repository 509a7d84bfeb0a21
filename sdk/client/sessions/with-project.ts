import type { JobSummary } from '#contract/api/live.ts';

import type { GridClient } from '../grid-client.ts';
import type { PackedJob } from '../pack-job.ts';
import { projectIdOf, supersededIn } from './applied-record.ts';

/**
 * Names the local folder in a session's spec, so that a later session can continue its work.
 *
 * @param decide gets the person's last session in that folder, and says whether to continue it. Default: as the job says
 */
export async function withProject(
  client: Pick<GridClient, 'lastSession'>,
  job: PackedJob,
  decide?: (last: JobSummary | null) => Promise<boolean>,
): Promise<PackedJob> {
  const { continue: wanted, ...spec } = job.spec;
  if (spec.publish === undefined || job.origin === undefined) return job;
  const folder = job.origin.root;
  const id = projectIdOf(folder);
  const found = await client.lastSession(id);
  if (((await decide?.(found.job)) ?? wanted) !== true) return { ...job, spec: { ...spec, project: { id } } };
  return { ...job, spec: { ...spec, continue: true, project: { id, superseded: await supersededIn(folder) } } };
}
