import { isDeepStrictEqual } from 'node:util';

import { z } from 'zod';

import type { Services } from '#actors/services.ts';
import type { RetryChanges } from '#contract/api/retry.ts';
import { explainIssues } from '#contract/explain.ts';
import type { EarlierRun, JobSpec } from '#contract/jobs/job-spec.ts';
import { fitsKind } from '#contract/jobs/spec/kind-rules.ts';
import { environmentsOf } from '#contract/jobs/job-systems.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import { GridError } from '#runtime/errors.ts';
import type { InheritedShard, JobRow } from '#store/rows.ts';

import { earlierRunOf } from '../earlier-runs.ts';
import { inheritableResults, lacksAttachment, missingOutputs } from '../inheritance.ts';
import { inputKeys } from '../reuse.ts';
import { ownVariables } from '../same-spec.ts';

/** The spec of a retry: what it changes, and which results it inherits. */

const FitsKind = z.custom<JobSpec>().superRefine(fitsKind);

/** @throws GridError CONFLICT */
export function checkRepeatable({ id, spec }: JobRow): void {
  if (spec.build !== undefined) {
    throw new GridError('CONFLICT', `job ${id} is a build and cannot be retried`, { fix: 'retry the job that asked for the environment' });
  }
  if (policyOf(spec).retry === 'refuse')
    throw new GridError('CONFLICT', `job ${id} is a replica of a model`, { fix: `start one with \`corpgrid models load ${spec.name}\`` });
  if (spec.open !== undefined) {
    throw new GridError('CONFLICT', `job ${id} is an open job, so it cannot be retried`, { fix: 'run that client again' });
  }
}

/** Removes what the coordinator added to a spec: its variables, the build of its environment, and the files of its sources. */
export function asSubmitted({ fromSecrets: _secrets, secretVersions: _versions, ...stored }: JobSpec): JobSpec {
  const { builtEnvironment, environmentBuild: _build, environmentForms: _forms, received, ...spec } = stored;
  return {
    ...spec,
    env: ownVariables(spec),
    ...(spec.environment === undefined && builtEnvironment && { builtEnvironment }),
    ...(received?.each && { shards: { each: [...received.each], ...(received.values && { values: received.values }) } }),
  };
}

/** A request may name only the `object` of a bundle that it keeps. */
function withKnownParts(bundle: Bundle, { bundles = [] }: JobSpec): Bundle {
  const parts = bundles.find(({ object }) => object.sha256 === bundle.object.sha256)?.parts;
  return parts === undefined ? bundle : { parts, ...bundle };
}

/** @throws GridError BAD_SPEC */
export function withChanges(spec: JobSpec, changes: RetryChanges): JobSpec {
  const { limits = {}, resources, table } = changes;
  const bundles = changes.bundles?.map((bundle) => withKnownParts(bundle, spec)) ?? spec.bundles;
  const fileTimes = changes.fileTimes ?? ((changes.bundles ?? table) === undefined ? spec.fileTimes : undefined);
  // The receipts of the retry name the same sources, so its shards must be the files of those sources.
  if (table !== undefined && spec.received?.each !== undefined) {
    throw new GridError('BAD_SPEC', 'table: a retry cannot replace this job’s input files, because they come from other jobs or a bucket', {
      path: 'table',
      fix: 'leave out `table`, or submit a new job for other files',
    });
  }
  if (spec.received?.uploaded !== undefined && !isDeepStrictEqual(bundles, spec.bundles)) {
    const message = 'bundles: a retry cannot replace this job’s files, because a job in its `from` has deleted some of them';
    throw new GridError('BAD_SPEC', message, { path: 'bundles', fix: 'submit a new job for other files' });
  }
  const { bundles: _bundles, fileTimes: _fileTimes, autoMemory, ...rest } = spec;
  const given = Object.fromEntries(Object.entries(limits).filter(([, value]) => value !== undefined));
  const changed: JobSpec = {
    ...rest,
    limits: { ...spec.limits, ...given },
    ...(autoMemory && limits.memoryMiB === undefined && { autoMemory }),
    ...(resources?.cores !== undefined && { resources: { ...spec.resources, cores: resources.cores } }),
    ...(bundles !== undefined && bundles.length > 0 && { bundles }),
    ...(fileTimes && { fileTimes }),
    ...(spec.project && { project: { ...spec.project, superseded: changes.superseded } }),
    ...(table && { shards: { table } }),
    // Pruning was requested only for the job's own prefix.
    ...(changes.out !== undefined &&
      changes.out !== spec.buckets?.out && { buckets: { ...spec.buckets, out: changes.out, prune: undefined } }),
  };
  const shapeOf = ({ shards }: JobSpec): unknown =>
    'table' in shards && [shards.table.count, shards.table.columns, shards.table.placeFiles === true, shards.table.sources];
  if (!isDeepStrictEqual(shapeOf(spec), shapeOf(changed))) {
    throw new GridError('BAD_SPEC', 'table: a retry cannot change the number of shards or the columns', {
      path: 'table',
      fix: 'submit a new job for other shards',
    });
  }
  const { error } = FitsKind.safeParse(changed);
  if (error === undefined) return changed;
  const { path, message } = explainIssues(error);
  throw new GridError('BAD_SPEC', `${path}: ${message}`, { path });
}

export interface Inheritance {
  readonly spec: JobSpec;
  readonly inherited?: readonly InheritedShard[];
}

function tableOf({ shards }: JobSpec): EarlierRun['table'] {
  return 'table' in shards ? shards.table.object : undefined;
}

/**
 * Adds the results of `job` that remain valid under `spec` and are not to be `repeated`, and records each job that computed some of them
 * with other files or limits.
 */
export async function withInheritance(
  services: Services,
  job: JobRow,
  spec: JobSpec,
  at: number,
  repeated?: ReadonlySet<number>,
): Promise<Inheritance> {
  const before = job.spec;
  // Results are inherited only together with the environment that computed them.
  const idsOf = (of: JobSpec): string[] => environmentsOf(of).map(({ id }) => id);
  if (!isDeepStrictEqual(idsOf(spec), idsOf(before))) return { spec };
  const table = tableOf(before);
  const hasOtherRows = table?.sha256 !== tableOf(spec)?.sha256;
  const conditionsOf = ({ bundles, fileTimes, limits, resources }: JobSpec): unknown => [bundles, fileTimes, limits, resources?.cores ?? 1];
  const settingsOf = ({ env, run, stdin }: JobSpec): EarlierRun['settings'] => ({ env, run, stdin });
  const settings = isDeepStrictEqual(settingsOf(before), settingsOf(spec)) ? undefined : { settings: settingsOf(before) };
  const isChanged = hasOtherRows || settings !== undefined || !isDeepStrictEqual(conditionsOf(before), conditionsOf(spec));
  const keyBefore = inputKeys(before, services.objects);
  const keyNow = inputKeys(spec, services.objects);
  const inherited: InheritedShard[] = [];
  const computedBy = new Set<string>();
  for await (const results of inheritableResults(services, job)) {
    const missing = await missingOutputs(
      services,
      results.flatMap(({ votes }) => votes),
      at,
    );
    for (const { votes, ...shard } of results) {
      if (missing.has(shard.output.sha256) || lacksAttachment(votes, missing) || repeated?.has(shard.index) === true) continue;
      if (hasOtherRows && (await keyBefore(shard.index)) !== (await keyNow(shard.index))) continue;
      inherited.push(shard);
      for (const vote of votes) computedBy.add(vote.job);
    }
  }
  if (inherited.length === 0) return { spec };
  const files = {
    ...(before.bundles && { bundles: before.bundles }),
    ...(table && { table }),
    ...(before.fileTimes && { fileTimes: before.fileTimes }),
  };
  const earlierRuns = [...computedBy]
    .sort()
    .flatMap((id) => earlierRunOf(before, id) ?? (isChanged ? { job: id, ...files } : []))
    .map((run) => ({ ...settings, ...run }));
  return {
    spec: { ...spec, retryOf: job.id, inheritedShards: inherited.length, ...(earlierRuns.length > 0 && { earlierRuns }) },
    inherited,
  };
}
