import type { EarlierRun, JobSpec } from '#contract/jobs/job-spec.ts';

/** The inherited results of a retry that were computed with other files or limits than its own. */

/** The files of `castIn`, the job in which an inherited vote was cast. Undefined if its files and limits are those of this spec. */
export function earlierRunOf({ earlierRuns }: JobSpec, castIn: string): EarlierRun | undefined {
  return earlierRuns?.find(({ job }) => job === castIn);
}

/** The hash of a spec's settings is cached by the identity of the spec. */
const signedSpecs = new WeakMap<EarlierRun, JobSpec>();

/** The spec from which the module and the input digest of a vote of the job `castIn` follow. It serves no other purpose. */
export function signedSpecOf(spec: JobSpec, castIn: string): JobSpec {
  const run = earlierRunOf(spec, castIn);
  if (run === undefined) return spec;
  const { shards } = spec;
  const signed = signedSpecs.get(run) ?? {
    ...spec,
    ...(run.settings && { env: run.settings.env, run: run.settings.run, stdin: run.settings.stdin }),
    bundles: run.bundles,
    fileTimes: run.fileTimes,
    shards: run.table !== undefined && 'table' in shards ? { table: { ...shards.table, object: run.table } } : shards,
  };
  signedSpecs.set(run, signed);
  return signed;
}
