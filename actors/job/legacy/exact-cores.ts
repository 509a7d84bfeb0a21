import { featuresOfLevel, WATCH_RECORDS } from '#contract/agent/protocol-level.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { isVerified } from '#contract/jobs/spec/trust.ts';
import type { Store } from '#store/store.ts';

import { RETIRED_AFTER_MS } from '../usable-file-times.ts';

/**
 * Decides whether a verified job gets `exactCores`. An agent of version 0.2.0 or older shows a program all cores, and could be outvoted for
 * that by newer agents on equal machines.
 */
export async function withExactCores(
  store: Pick<Store, 'listDevices'>,
  { exactCores: _earlier, ...spec }: JobSpec,
  at: number,
): Promise<JobSpec> {
  if (!isVerified(spec)) return spec;
  const active = (await store.listDevices()).filter(
    ({ state, lastSeenAt }) => state !== 'revoked' && at - (lastSeenAt ?? at) <= RETIRED_AFTER_MS,
  );
  const hasOlder = active.some(
    ({ capabilities }) => capabilities?.kinds.includes('process') === true && !featuresOfLevel(capabilities.level).includes(WATCH_RECORDS),
  );
  return hasOlder ? spec : { ...spec, exactCores: true };
}
