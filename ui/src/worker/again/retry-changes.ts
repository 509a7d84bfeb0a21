import { hasAutoMemory } from '#contract/agent/auto-memory.ts';
import type { RetryChanges } from '#contract/api/retry.ts';
import type { JobSpec, Submission } from '#contract/jobs/job-spec.ts';
import { GridError } from '#runtime/errors.ts';

import type { Earlier } from '../../routes/jobs/new/earlier-job.ts';

/** A retry copies the notice targets, and an input may name one of the added files. */
const EDITABLE: ReadonlySet<string> = new Set(['memory', 'time', 'cpus', 'notify', 'input']);

/** The request that turns the earlier job into `spec`, as `corpgrid retry --update` sends it. @throws GridError if no retry can */
export function retryChanges({ id, spec: before, changed }: Earlier, { spec, notify = [] }: Submission): RetryChanges {
  const [earlierTable, table] = [before, spec].map(({ shards }) => ('table' in shards ? shards.table : undefined));
  const isSame = (of: (job: JobSpec) => unknown): boolean => JSON.stringify(of(before)) === JSON.stringify(of(spec));
  const hasSameSettings = isSame(({ stdin, buckets, env = {} }) => [
    buckets?.inputs,
    stdin?.sha256,
    Object.keys(env)
      .sort()
      .map((name) => [name, env[name]]),
  ]);
  if (
    !hasSameSettings ||
    notify.some(({ to, on }) => to !== `job:${id}` || on === 'failure') ||
    table?.count !== earlierTable?.count ||
    changed.some((field) => !EDITABLE.has(field))
  ) {
    const fix = 'undo the other changes, or clear “Run only the shards without a result”';
    throw new GridError(
      'BAD_SPEC',
      'a job that keeps results must have the same shards, command and settings, except for memory, time and cores',
      { fix },
    );
  }
  if (changed.includes('memory') && hasAutoMemory(spec))
    throw new GridError('BAD_SPEC', 'a job that keeps results cannot change to automatic memory', {
      path: '--memory',
      fix: 'enter a size',
    });
  const { memoryMiB, timeoutSeconds } = spec.limits;
  return {
    bundles: spec.bundles ?? [],
    fileTimes: spec.fileTimes,
    table: table?.object.sha256 === earlierTable?.object.sha256 ? undefined : table,
    limits: { ...(changed.includes('memory') && { memoryMiB }), timeoutSeconds },
    ...(changed.includes('cpus') && { resources: { cores: spec.resources?.cores ?? 1 } }),
  };
}
