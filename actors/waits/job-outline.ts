import { mapShardCount, needsOf } from '#contract/jobs/job-spec.ts';
import { maxErrorOf } from '#contract/jobs/spec/trust.ts';
import { scopeOfJob, type WorkScope } from '#contract/pools/pool-rules.ts';
import { programOf } from '#store/program.ts';
import type { JobRow } from '#store/rows.ts';

/** The facts about a job that explain a wait. Unlike a spec, which may list every shard's input, it has a fixed size. */
export interface JobOutline extends Pick<JobRow, 'id' | 'tenant' | 'state' | 'reason' | 'upload'>, Pick<WorkScope, 'pools'> {
  readonly needsOtherJobs: boolean;
  readonly mapShards: number;
  readonly maxParallel: number | undefined;
  /** The module whose reputations decide the shards; null with a fixed quorum. */
  readonly reputationApp: string | null;
}

export function outlineOf({ id, tenant, state, reason, spec, upload }: JobRow): JobOutline {
  return {
    id,
    ...scopeOfJob({ tenant, spec }),
    state,
    reason,
    ...(upload && { upload }),
    needsOtherJobs: needsOf(spec).length > 0,
    mapShards: mapShardCount(spec),
    maxParallel: spec.maxParallel,
    reputationApp: maxErrorOf(spec) === null ? null : programOf(spec).sha256,
  };
}
