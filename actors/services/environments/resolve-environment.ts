import { isDeepStrictEqual } from 'node:util';

import type { Services } from '#actors/services.ts';
import { REPLACED_BUILD } from '#contract/api/environments.ts';
import type { BuiltEnvironment, EnvironmentPlatform } from '#contract/environments/built-environment.ts';
import { type BuildOrder, environmentName, type EnvironmentRequest } from '#contract/environments/environment-request.ts';
import type { EnvironmentForm } from '#contract/environments/job-platforms.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { deviceMayHave, scopeOfJob } from '#contract/pools/pool-rules.ts';
import { GridError } from '#runtime/errors.ts';
import type { EnvironmentRow } from '#store/environments.ts';
import { partitionOf } from '#store/rules/partition.ts';
import type { DeviceRow, JobRow } from '#store/rows.ts';

import { buildJobId, buildSpec, delays, environmentId, isOutdated, platformsOf } from './build-job.ts';
import { type BuildServices, isRevoked, settleBuild } from './build-result.ts';
import { storedCuda } from './check-environment.ts';

/**
 * Turns the `environment` of a queued job into its `builtEnvironment`.
 *
 *   asked ──the cache has it──────────────────────────────────▶ ready
 *     └────claims the row, creates the build job──▶ waiting ──▶ ready | broken
 *
 * The row of the environment names the one build job, so coordinators need no lock. A coordinator that finds that job missing
 * creates it, which is idempotent. A waiting job records its build in its spec, so that it fails with that build while a later job starts
 * a new one. A job does not wait behind the stricter constraints or the lower priority of the job that asked first: if that build is not
 * running, it starts another one. The earlier build is cancelled unless it starts soon, and its jobs wait for the new one. A build
 * that was planned for other builders is replaced in the same way.
 *
 * A job for several platforms takes these steps for each, and starts when all builds have ended.
 */

export type EnvironmentStoreMethods =
  | keyof BuildServices['store']
  | 'claimEnvironment'
  | 'createJob'
  | 'findEnvironment'
  | 'findJob'
  | 'listDevices'
  | 'listEnvironments'
  | 'poolRules';

/** The job that asks for an environment. */
export type Asker = Pick<JobRow, 'id' | 'tenant' | 'submittedBy' | 'spec'>;

export interface Resolver {
  readonly services: Pick<Services<EnvironmentStoreMethods>, 'store' | 'objects' | 'epochs' | 'localAgent'>;
  /** The wall clock, ms. */
  readonly at: number;
  readonly random: () => number;
  /** Wakes the actor of a new job. */
  readonly created: (job: string) => void;
}

/** `spec` is the job's own unless it has to be stored again. */
export type Resolution =
  | { readonly type: 'ready'; readonly spec: JobSpec; readonly warning?: string }
  | { readonly type: 'waiting' | 'broken'; readonly spec: JobSpec; readonly reason: string };

/** A finished build. Its builder is null if the cache does not name it. */
interface FinishedBuild {
  readonly built: BuiltEnvironment;
  readonly builder: string | null;
}

/** One stale row is normal. Further stale rows appear only if other jobs keep leaving them, and then the next poll tries again. */
const MAX_CLAIM_TRIES = 3;

export function lacksEnvironment({ environment, builtEnvironment }: JobSpec): boolean {
  return environment !== undefined && builtEnvironment === undefined;
}

/** Whether a build still waits for a builder although no environment names it any more. */
export async function isReplacedBuild(store: Resolver['services']['store'], { id, tenant }: JobRow): Promise<boolean> {
  if ((await store.shardsOf(id, 0))[0]?.state !== 'pending') return false;
  return !(await store.listEnvironments(tenant)).some(({ build }) => build === id);
}

export async function resolveEnvironment(resolver: Resolver, job: Asker): Promise<Resolution> {
  const { spec } = job;
  const { environment: request, environmentForms, environmentBuild } = spec;
  if (request === undefined || spec.builtEnvironment !== undefined) return { type: 'ready', spec };
  if (environmentForms !== undefined) return resolveForms(resolver, job, request, environmentForms);
  if (environmentBuild !== undefined) return resolveForm(resolver, job, request);
  const { localAgent, store } = resolver.services;
  // Until a Mac's first hello, its build would be planned for a Linux builder.
  if (localAgent?.system === 'darwin' && !(await store.listDevices()).some(({ capabilities }) => capabilities !== null))
    return { type: 'waiting', spec, reason: 'waits for the local agent to connect' };
  const forms = platformsOf(request, job, await devicesOf(resolver, job)).map((platform) => ({ platform }));
  return forms.length > 1 ? resolveForms(resolver, job, request, forms) : resolveForm(resolver, job, request, forms[0]?.platform);
}

/** Resolves each form, the environment for one platform. A failed build drops its platform with a warning; if all fail, the job does. */
async function resolveForms(
  resolver: Resolver,
  job: Asker,
  request: EnvironmentRequest,
  before: readonly EnvironmentForm[],
): Promise<Resolution> {
  const forms: EnvironmentForm[] = [];
  for (const form of before) {
    const { platform } = form;
    const asker = { ...job, spec: { ...job.spec, environmentBuild: form.build } };
    const result = (form.built ?? form.failure) === undefined ? await resolveForm(resolver, asker, request, platform) : null;
    const { environmentBuild: build, builtEnvironment: built } = result?.spec ?? {};
    forms.push(
      result === null ? form : { platform, build, ...(built && { built }), ...(result.type === 'broken' && { failure: result.reason }) },
    );
  }
  const failed = forms.find(({ failure }) => failure !== undefined);
  const first = forms.find(({ built }) => built !== undefined);
  const awaited = forms.find(({ built, failure }) => (built ?? failure) === undefined)?.build;
  if (failed !== undefined && (first ?? awaited) === undefined) {
    return { type: 'broken', spec: job.spec, reason: `for ${failed.platform}, ${failed.failure}` };
  }
  const spec = { ...job.spec, environmentForms: forms, environmentBuild: awaited ?? first?.build };
  if (awaited !== undefined) return waiting(isDeepStrictEqual(spec, job.spec) ? job.spec : spec, awaited.job);
  const warning = forms.flatMap(({ platform, failure }) =>
    failure === undefined ? [] : `it does not run on ${platform}, for which ${failure}`,
  );
  return { type: 'ready', spec: { ...spec, builtEnvironment: first?.built }, ...(failed && { warning: warning.join('; ') }) };
}

async function devicesOf({ services: { store } }: Resolver, job: Asker): Promise<DeviceRow[]> {
  const [all, rules] = await Promise.all([store.listDevices(), store.poolRules()]);
  return all.filter((device) => deviceMayHave(rules, device, scopeOfJob(job)));
}

/** Resolves the job's environment for one platform. Without `platform`, a new build is for the job's first platform. */
async function resolveForm(
  resolver: Resolver,
  job: Asker,
  request: EnvironmentRequest,
  platform?: EnvironmentPlatform,
): Promise<Resolution> {
  const { services, at } = resolver;
  const { spec } = job;
  async function claimReplacing(...replaced: JobSpec[]): Promise<Resolution> {
    const [chosen = 'linux-x64'] = platform === undefined ? platformsOf(request, job, await devicesOf(resolver, job)) : [platform];
    return claim(resolver, job, { request, platform: chosen }, replaced);
  }
  const awaited = spec.environmentBuild;
  const build = awaited === undefined ? null : await services.store.findJob(awaited.job);
  if (awaited === undefined || build === null) return claimReplacing();
  if (build.reason === REPLACED_BUILD) return claimReplacing(build.spec);
  const result = await settleBuild(services, awaited.environment, build, at);
  if (result.type === 'ready') return ready(resolver, spec, awaited, result);
  if (result.type === 'failed') return { type: 'broken', spec, reason: `its environment could not be built: ${result.reason}` };
  // A later build may have finished, while no builder may ever take this one.
  const cached = await services.store.findEnvironment(awaited.environment);
  const found = cached && (await reuse(resolver, cached));
  if (cached !== null && found !== null) return ready(resolver, spec, { environment: cached.id, job: cached.build }, found);
  if (build.state !== 'running' || (await services.store.shardsOf(build.id, 0))[0]?.state !== 'pending') return waiting(spec, build.id);
  const devices = await devicesOf(resolver, job);
  if (!delays(build.spec, spec, devices) && !isOutdated(build.spec, devices)) return waiting(spec, build.id);
  await services.store.deleteEnvironment(awaited.environment, build.id);
  return claimReplacing(build.spec);
}

/**
 * The spec records the builder, because a retry may come after the build job and the cached environment were deleted. For a job with GPUs
 * it records the CUDA version of the packages, which placement compares with the machines' drivers.
 */
async function ready(
  { services }: Resolver,
  spec: JobSpec,
  build: NonNullable<JobSpec['environmentBuild']>,
  { built, builder }: FinishedBuild,
): Promise<Resolution> {
  const gpu = spec.resources?.gpu;
  // A program need not use its image's CUDA, so a job that names its backend overrides the image.
  const checksCuda = gpu !== undefined && (built.layout !== 'root' || gpu.backend === undefined);
  const cuda = checksCuda ? await storedCuda(services.objects, built) : undefined;
  return {
    type: 'ready',
    spec: { ...spec, builtEnvironment: built, environmentBuild: { ...build, ...(builder !== null && { builder }), ...(cuda && { cuda }) } },
  };
}

function waiting(spec: JobSpec, build: string): Resolution {
  return { type: 'waiting', spec, reason: `waits for the build of its environment (job ${build})` };
}

/** A new build is also at least as permissive as those in `replaced`, so that jobs do not replace each other's builds in turn. */
async function claim(resolver: Resolver, job: Asker, order: BuildOrder, replaced: readonly JobSpec[]): Promise<Resolution> {
  const { services, at, random } = resolver;
  const { store } = services;
  const scope = scopeOfJob(job);
  const { request, platform } = order;
  const newBuild = async (): Promise<JobSpec> => buildSpec(order, [job.spec, ...replaced], await devicesOf(resolver, job));
  const wanted = { id: environmentId(scope, order), tenant: job.tenant, name: environmentName(request), platform };
  for (let n = 0; n < MAX_CLAIM_TRIES; n++) {
    const row = await store.claimEnvironment({ ...wanted, build: buildJobId(`${job.id} ${at} ${random()}`) }, at);
    const environmentBuild = { environment: row.id, job: row.build };
    const found = row.built === null ? await joinBuild(resolver, job, newBuild, row) : await reuse(resolver, row);
    if (found === 'building') return waiting({ ...job.spec, environmentBuild }, row.build);
    if (found !== null) return ready(resolver, job.spec, environmentBuild, found);
    await store.deleteEnvironment(row.id, row.build);
  }
  throw new Error(`the environment ${wanted.id} was replaced ${MAX_CLAIM_TRIES} times in a row`);
}

/**
 * The cached environment. Null if its builder was revoked, or if the archive is lost, as after the import of a database without its
 * objects.
 */
async function reuse({ services, at }: Resolver, { tenant, built, builder }: EnvironmentRow): Promise<FinishedBuild | null> {
  if (built === null || (builder !== null && (await isRevoked(services.store, builder)))) return null;
  await services.store.grantObjects(tenant, [built.archive], at);
  return (await services.objects.head(built.archive.sha256)) === null ? null : { built, builder };
}

/** Null if the row's build has failed or was deleted before this job asked. */
async function joinBuild(
  { services, at, created }: Resolver,
  { tenant, submittedBy }: Asker,
  newBuild: () => Promise<JobSpec>,
  row: EnvironmentRow,
): Promise<FinishedBuild | 'building' | null> {
  const build = await services.store.findJob(row.build);
  if (build !== null) {
    const result = await settleBuild(services, row.id, build, at);
    return result.type === 'ready' ? result : result.type === 'building' ? 'building' : null;
  }
  const epoch = services.epochs.get(partitionOf(row.build));
  if (epoch === undefined)
    throw new GridError('UNREACHABLE', 'the environment cannot be built while coordinators start or hand over their work', {
      fix: 'try again in a few seconds',
    });
  try {
    await services.store.createJob({ id: row.build, tenant, submittedBy, spec: await newBuild(), at }, epoch);
  } catch (error) {
    if (error instanceof GridError && error.code === 'CONFLICT') return null;
    throw error;
  }
  created(row.build);
  return 'building';
}
