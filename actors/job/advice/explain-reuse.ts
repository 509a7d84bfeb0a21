import { isDeepStrictEqual } from 'node:util';

import type { Services } from '#actors/services.ts';
import { ownerOf } from '#contract/api/person.ts';
import { STAND_INS } from '#contract/environments/capture.ts';
import { bundlesOf } from '#contract/jobs/job-sources.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { environmentsOf } from '#contract/jobs/job-systems.ts';
import { GridError } from '#runtime/errors.ts';
import { commandHashOf } from '#store/reused-shards.ts';
import type { JobRow } from '#store/rows.ts';

import { MAX_EARLIER_JOBS, unusableBecause } from '../reuse.ts';
import { listBundle } from '../views/job-files.ts';

type Source = Pick<Services<'findJob' | 'finishedJobsOf' | 'listJobs'>, 'store' | 'objects' | 'findModel'>;

/** How many of the submitter's earlier jobs are searched for one with the same name. */
const SEARCHED_JOBS = 200;
const MAX_NAMED_FILES = 3;

const SETTINGS: Readonly<Record<string, (spec: JobSpec) => unknown>> = {
  'the command': ({ run }) => run,
  'the variables': ({ env }) => env,
  'the standard input': ({ stdin }) => stdin,
  'the environment': (spec) => environmentsOf(spec).map(({ id }) => id),
  'the declared outputs': ({ outputs, changes }) => outputs ?? changes,
  'the accepted exit codes': ({ okExitCodes }) => okExitCodes,
  'the network, shared folders or secrets': ({ network, mounts, secrets }) => [network, mounts, secrets],
};

/** Why a started job with `cache` reused nothing, by comparing it with the most similar earlier job. Null for any other job. */
export async function whyNotReused(source: Source, job: JobRow, at: number): Promise<string | null> {
  const { store, objects } = source;
  const { spec, tenant } = job;
  if (spec.reusedShards !== 0) return null;
  const command = commandHashOf(spec) ?? '';
  const listed = await store.listJobs({ tenant, by: job.submittedBy, limit: SEARCHED_JOBS, before: job }, at);
  const namesakes = listed.filter(({ outline }) => outline.name === spec.name).slice(0, MAX_EARLIER_JOBS);
  let similar: JobRow | undefined;
  for (const id of [...(await store.finishedJobsOf(ownerOf(job), command, MAX_EARLIER_JOBS)), ...namesakes.map((each) => each.id)]) {
    const earlier = await store.findJob(id);
    if (earlier?.spec.run === undefined || earlier.id === job.id || earlier.submittedAt > job.submittedAt) continue;
    if (commandHashOf(earlier.spec) === command)
      return `job ${id} has the same command and files, but ${await obstacle(earlier, job, source)}`;
    similar ??= earlier;
    if (!isDeepStrictEqual(earlier.spec.run, spec.run)) continue;
    similar = earlier;
    break;
  }
  if (similar === undefined) return 'no earlier job has this command';
  const { spec: before } = similar;
  const settings = Object.entries(SETTINGS).flatMap(([name, read]) =>
    isDeepStrictEqual(read(before), read(spec)) ? [] : `${name} changed`,
  );
  const changes = [...settings, ...(isDeepStrictEqual(bundlesOf(before), bundlesOf(spec)) ? [] : await fileChanges(before, spec, objects))];
  return `since job ${similar.id}, ${changes.join(', ') || 'the settings changed'}`;
}

async function obstacle(earlier: JobRow, job: JobRow, source: Source): Promise<string> {
  if (earlier.finishedAt === null || earlier.finishedAt > job.submittedAt) return 'it had not finished';
  return (await unusableBecause(earlier, job, source)) ?? 'it has no usable result for the inputs of these shards';
}

async function fileChanges(before: JobSpec, after: JobSpec, objects: Source['objects']): Promise<string[]> {
  const old = await entriesOf(before, objects);
  const now = await entriesOf(after, objects);
  const differing =
    old === null || now === null ? [] : [...new Set([...now.keys(), ...old.keys()])].filter((path) => old.get(path) !== now.get(path));
  if (differing.length === 0) return ['the working directory or the shared inputs changed'];
  const paths = differing.filter((path) => !path.startsWith(STAND_INS));
  if (paths.length === 0) return ['the names of the unsent files changed'];
  const verb = (path: string): string => (old?.has(path) !== true ? 'was added' : now?.has(path) === true ? 'changed' : 'was removed');
  const named = paths.slice(0, MAX_NAMED_FILES).map((path) => `${path} ${verb(path)}`);
  return paths.length > named.length ? [...named, `and ${paths.length - named.length} more of the uploaded files differ`] : named;
}

/** Each entry of the job's bundles as text, by its path. Null if a bundle cannot be read any more. */
async function entriesOf(spec: JobSpec, objects: Source['objects']): Promise<Map<string, string> | null> {
  const found = new Map<string, string>();
  for (const bundle of bundlesOf(spec)) {
    try {
      for (const entry of await listBundle(objects, bundle)) found.set(entry.path, JSON.stringify(entry));
    } catch (error) {
      if (error instanceof GridError && ['OBJECT_MISSING', 'BAD_BUNDLE'].includes(error.code)) return null;
      throw error;
    }
  }
  return found;
}
