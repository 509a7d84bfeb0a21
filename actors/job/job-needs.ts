import { findRevokedBuilder } from '#actors/services/environments/revoked-builder.ts';
import type { JobFailure } from '#contract/jobs/failure.ts';
import { awaitedSources } from '#contract/jobs/job-sources.ts';
import { mapShardCount, needsOf, type JobSpec } from '#contract/jobs/job-spec.ts';
import { outlivesFailure, SKIPPED } from '#contract/jobs/needs.ts';
import { INLINE_LIMIT, type ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import type { JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { smallOutputs } from './small-outputs.ts';
import { withChangedTimeLimit } from './time-limit.ts';

type NeedsStore = Pick<Store, 'findJob' | 'historyOf' | 'shardsOf' | 'votesOf' | 'reusedVotes' | 'grantObjects'>;

/**
 * The state of a job's dependencies. The job starts when all are done, and fails with the reason if one has failed, was cancelled or is
 * deleted. With `when`, its needs only have to end, and `failed` has the names of those that were not done.
 */
export type Needs =
  | { readonly type: 'met'; readonly failed: readonly string[] }
  | { readonly type: 'skipped' }
  | { readonly type: 'waiting' | 'broken'; readonly reason: string; readonly failure?: JobFailure };

export async function checkNeeds(store: NeedsStore, { spec, tenant }: Pick<JobRow, 'spec' | 'tenant'>): Promise<Needs> {
  const waiting: JobRow[] = [];
  const failed: string[] = [];
  let needsSkippedJob = false;
  for (const id of needsOf(spec)) {
    const job = await store.findJob(id);
    if (job === null || job.tenant !== tenant) return { type: 'broken', reason: `it needs job ${id}, which is gone` };
    if (job.state !== 'failed' && job.state !== 'cancelled') {
      if (job.state !== 'done') waiting.push(job);
    } else if (job.reason === SKIPPED) needsSkippedJob ||= !outlivesFailure(spec, id);
    else if (outlivesFailure(spec, id)) failed.push(job.spec.name);
    else return brokenBy(job);
  }
  // The job is skipped only when the other jobs that it needs have ended, because it may be the step that reports their failure.
  const isSkipped = needsSkippedJob || (spec.when === 'failed' && failed.length === 0);
  if (waiting.length === 0) return isSkipped ? { type: 'skipped' } : { type: 'met', failed };
  return { type: 'waiting', reason: `waits for ${waiting.map((job) => `${nameOf(job)}, which is ${job.state}`).join('; ')}` };
}

/** The outcome for a job that needs `job`, which will never be done. */
function brokenBy(job: JobRow): Needs {
  const lead = `it needs job ${nameOf(job)}, which is ${job.state}`;
  if (job.reason === null) return { type: 'broken', reason: lead };
  const message = job.failure?.message ?? job.reason;
  return { type: 'broken', reason: `${lead}: ${job.reason}`, failure: { message: `${lead}: ${message}` } };
}

/** Tells a command with `when` which of its needs failed. Votes sign `env`, so a result is reused only after the same failures. */
export function withFailedNeeds(spec: JobSpec, failed: readonly string[]): JobSpec {
  if (spec.when === undefined || spec.run === undefined) return spec;
  return { ...spec, env: { ...spec.env, CORPGRID_FAILED_NEEDS: failed.join('\n') } };
}

function nameOf({ id, spec }: JobRow): string {
  return `${spec.name} (${id})`;
}

/** The number of outputs that a job passes to its dependents: one if it has a merge step, and otherwise one per shard. */
export function outputCount(spec: JobSpec): number {
  return spec.merge ? 1 : mapShardCount(spec);
}

/**
 * The spec for another run of a finished job. Its dependencies were done before it started, and may be deleted by now. A cancelled job may
 * not have started, so it waits for the dependencies that still exist.
 *
 * @throws GridError NOT_FOUND if it cannot start without a deleted job
 */
export async function specForRerun(store: NeedsStore & Pick<Store, 'findDevice'>, job: JobRow): Promise<JobSpec> {
  const { id, state, tenant } = job;
  const spec = withChangedTimeLimit(job);
  const { needs = [], when, retryOf: _retryOf, inheritedShards: _inherited, earlierRuns: _runs, reusedShards: _reused, ...own } = spec;
  const {
    schedule: _run,
    regularInputs: _regular,
    exactCores: _exact,
    byAdmin: _byAdmin,
    workspace: _workspace,
    repairOf: _repairOf,
    ...rest
  } = own;
  const { builtEnvironment, environmentBuild: _build, environmentForms: _forms, ...unbuilt } = rest;
  // A job that had its environment keeps it. One whose build failed, or whose builder was revoked, gets a new build.
  const withoutNeeds = builtEnvironment === undefined || (await findRevokedBuilder(store, spec)) !== undefined ? unbuilt : rest;
  // A job with any history has started, so its dependencies were met.
  if (needs.length > 0 && (await store.historyOf(id, { index: null, limit: 1, trouble: false })).length > 0) return withoutNeeds;
  const gone = new Set<string>();
  for (const need of needsOf(spec)) if ((await store.findJob(need))?.tenant !== tenant) gone.add(need);
  const read = new Set([...awaitedSources(spec), ...('outputsOf' in spec.shards ? [spec.shards.outputsOf] : [])]);
  const missed = [...gone].find((need) => state === 'failed' || read.has(need));
  if (missed !== undefined) {
    throw new GridError('NOT_FOUND', `job ${id} needs job ${missed}, which is deleted`, {
      fix: "submit that job again, then submit this job's file with the new id",
    });
  }
  const left = needs.filter((need) => !gone.has(need));
  return { ...withoutNeeds, ...(left.length > 0 && { needs: left, when }) };
}

/** Replaces a reference to another job's outputs with those outputs. Any other spec is returned unchanged. */
export async function withInputs(places: { store: NeedsStore; objects: Objects }, spec: JobSpec, at: number): Promise<JobSpec> {
  const { store } = places;
  if (!('outputsOf' in spec.shards)) return spec;
  const { outputsOf } = spec.shards;
  const source = await store.findJob(outputsOf);
  if (source === null) throw new Error(`job ${outputsOf} is gone`);
  const from = source.spec.merge ? mapShardCount(source.spec) : 0;
  const inputs: ObjectRef[] = [];
  for (let index = from; index < from + outputCount(source.spec); index += WINDOW_SHARDS) {
    const range = { from: index, to: index + WINDOW_SHARDS };
    const [shards, inline] = await Promise.all([store.shardsOf(outputsOf, range), smallOutputs(store, source, range)]);
    for (const { output, index: shard } of shards) {
      if (output === null) throw new Error(`shard ${shard} of job ${outputsOf} has no output`);
      inputs.push(output);
    }
    const outputs = shards.flatMap(({ output }) => output ?? []);
    await store.grantObjects(source.tenant, outputs, at);
    await storeSmallOutputs(places.objects, outputs, inline);
  }
  const extract = source.spec.outputs !== undefined && spec.kind === 'process';
  return { ...spec, needs: needsOf(spec), shards: { inputs, ...(extract && { extract }) } };
}

/** Stores small outputs, which exist only in their votes, as objects, so that they can be inputs. */
async function storeSmallOutputs(objects: Objects, outputs: readonly ObjectRef[], inline: ReadonlyMap<string, Uint8Array>): Promise<void> {
  const small = outputs.filter(({ sha256, size }) => size <= INLINE_LIMIT && inline.has(sha256));
  for (let n = 0; n < small.length; n += PUTS_AT_ONCE) {
    await Promise.all(
      small.slice(n, n + PUTS_AT_ONCE).map(async (output) => {
        const bytes = inline.get(output.sha256);
        if (bytes !== undefined && (await objects.head(output.sha256)) === null) await objects.put(bytes, output);
      }),
    );
  }
}

const WINDOW_SHARDS = 2_000;
const PUTS_AT_ONCE = 16;
