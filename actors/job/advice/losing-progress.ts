import { roughDuration } from '#contract/data/duration-text.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';

import type { JobPace } from '../job.protocol.ts';

const MADE_ROOM = 'it made room for other work that needed its memory or GPU; save checkpoints, or make the shards shorter';

export function losingWarning(spec: JobSpec, { index, times, lostMs, madeRoom }: NonNullable<JobPace['losing']>): string {
  const remedy = madeRoom === true ? MADE_ROOM : remedyOf(spec);
  return `shard ${index} keeps losing its progress (${roughDuration(lostMs / 1_000)} in its first ${times} interruptions): ${remedy}`;
}

function remedyOf(spec: JobSpec): string {
  const { build, worker, run, checkpoint } = spec;
  if (policyOf(spec).isAttended) return 'choose a pool of servers with `--pool`';
  if (build !== undefined) return 'ask an admin to make a server a builder';
  if (worker !== undefined || run === undefined) return `make the ${worker ? 'calls' : 'shards'} shorter, or use a pool of servers`;
  const save = checkpoint === undefined ? 'save it with `--checkpoint`' : 'write to $CORPGRID_CHECKPOINT_DIR and save it more often';
  return `${save}, make the shards shorter, or choose a pool of servers with \`--pool\``;
}
