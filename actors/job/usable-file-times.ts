import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import { FILE_TIMES } from '#contract/jobs/file-times.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { maxErrorOf, quorumOf } from '#contract/jobs/spec/trust.ts';
import type { Store } from '#store/store.ts';

/** A device that has been away for longer is taken as retired. */
export const RETIRED_AFTER_MS = 7 * 86_400_000;

interface Grid {
  readonly store: Pick<Store, 'listDevices'>;
  readonly placement: Pick<GridPlacement, 'ableDevices'>;
  /** Wall clock, ms. */
  readonly at: number;
}

/**
 * A job with file times goes only to agents that apply them. This removes the times if the job may need an agent up to data format 3, so
 * that it runs as it did there. Call it before the spec is stored, because votes sign the times.
 */
export async function withUsableFileTimes(grid: Grid, spec: JobSpec, tenant: string): Promise<JobSpec> {
  const { fileTimes, ...without } = spec;
  return fileTimes === undefined || (await canSetFileTimes(grid, spec, tenant)) ? spec : without;
}

/** Whether the job could run if its files had times. */
export async function canSetFileTimes({ store, placement, at }: Grid, job: JobSpec, tenant: string): Promise<boolean> {
  if (job.cache === true) return false;
  const devices = (await store.listDevices()).filter(
    ({ state, capabilities }) => state !== 'revoked' && capabilities?.kinds.includes('process'),
  );
  const earlier = devices.filter(({ capabilities }) => capabilities?.features?.includes(FILE_TIMES) !== true);
  if (earlier.length > 0 && earlier.length === devices.length) return false;
  if (earlier.every(({ lastSeenAt }) => at - (lastSeenAt ?? at) > RETIRED_AFTER_MS)) return true;
  // Placement only asks whether there is a list of file times, so a placeholder will do.
  const spec = { ...job, fileTimes: job.fileTimes ?? { sha256: '', size: 0 } };
  // Under `maxError` any device may be needed for an audit.
  return maxErrorOf(spec) === null && (await placement.ableDevices({ spec, tenant }, SLOW_ASK)) >= quorumOf(spec);
}
