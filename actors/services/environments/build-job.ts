import { accessBlock, accessNeedsOf } from '#contract/agent/access-order.ts';
import { gpuChoiceOf, gpuTraitsOf, isChosenGpu } from '#contract/agent/gpu-choice.ts';
import { archOf, EnvironmentPlatform, platformOf, systemOf } from '#contract/environments/built-environment.ts';
import {
  type BuildOrder,
  CROSS_BUILDS,
  environmentName,
  type EnvironmentRequest,
  imageOf,
} from '#contract/environments/environment-request.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { needsLinux, systemsOf } from '#contract/jobs/job-systems.ts';
import { SYSTEMS } from '#contract/jobs/requirements.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import { sortedNames, type WorkScope } from '#contract/pools/pool-rules.ts';
import { MIB } from '#contract/primitives.ts';
import { canonicalJson } from '#runtime/identity/canonical.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { DeviceRow, JobRow } from '#store/rows.ts';

/** Which build a job's request needs. All functions are pure. */

const BUILD_LIMITS = { memoryMiB: 2048, timeoutSeconds: 2 * 3600, outputMiB: 1024 ** 2, scratchMiB: 2 * 1024 ** 2 };
/** The memory that a build leaves to the builder's operating system and agent. */
const BUILDER_RESERVE_MIB = 1024;

/**
 * The order of packages does not affect the id, but the order of channels does. A job that is limited to pools shares only the builds of
 * those pools.
 */
export function environmentId({ tenant, pools }: WorkScope, { request, platform }: BuildOrder): string {
  const sorted = (names?: readonly string[]): string[] | undefined => names && [...new Set(names)].sort();
  const { conda, pip, pipConstraints } = request;
  const normal = JSON.stringify({ ...request, conda: sorted(conda), pip: sorted(pip), pipConstraints: sorted(pipConstraints) });
  return sha256Hex(
    Buffer.from(canonicalJson([tenant, platform, JSON.parse(normal), ...(pools === undefined ? [] : [sortedNames(pools)])])),
  );
}

/** Whether the job could start at a time when the build, which another job has started, has to wait. */
export function delays(build: JobSpec, job: JobSpec, devices: readonly DeviceRow[]): boolean {
  const isStricter = (name: 'power' | 'owner'): boolean => job.constraints?.[name] === 'any' && build.constraints?.[name] !== 'any';
  const isLessRestricted = !demandsSandbox(job) && (job.byAdmin === build.byAdmin ? demandsSandbox(build) : job.byAdmin === true);
  if (isLessRestricted && buildersOf(devices).some(({ capabilities }) => capabilities?.ownSandbox !== undefined)) return true;
  return (
    build.priority < job.priority ||
    isStricter('power') ||
    isStricter('owner') ||
    (policyOf(job).servesModel && !policyOf(build).servesModel)
  );
}

/** Whether the build was planned for other builders: none of the current ones suits it, but one would suit a new build. */
export function isOutdated(spec: JobSpec, devices: readonly DeviceRow[]): boolean {
  const { build } = spec;
  if (build === undefined) return false;
  const hasBuilder = ({ constraints, limits }: JobSpec): boolean =>
    buildersFor(build, constraints?.arch !== undefined, devices).some((device) => memoryMiBOf(device) >= limits.memoryMiB);
  return !hasBuilder(spec) && hasBuilder(buildSpec(build, [spec], devices));
}

function buildersFor({ request, platform }: BuildOrder, isNative: boolean, devices: readonly DeviceRow[]): DeviceRow[] {
  return buildersOf(devices).filter(
    isNative ? (device) => hasPlatform(device, platform) : imageOf(request) === undefined ? canCrossBuild : isLinux,
  );
}

const demandsSandbox = (spec: JobSpec | undefined): boolean => (spec?.resources?.sandbox ?? 'weak') !== 'weak';
const buildersOf = (devices: readonly DeviceRow[]): DeviceRow[] =>
  devices.filter(({ builder, state }) => builder === true && state !== 'revoked');
const hasPlatform = ({ capabilities }: DeviceRow, platform: string): boolean =>
  capabilities !== null && platformOf(capabilities) === platform;
const canCrossBuild = ({ capabilities }: DeviceRow): boolean => capabilities?.features?.includes(CROSS_BUILDS) === true;

const memoryMiBOf = ({ capabilities }: DeviceRow): number => Math.floor((capabilities?.memoryBytes ?? 0) / MIB);
const isLinux = ({ capabilities }: DeviceRow): boolean => capabilities?.os === 'linux';

/**
 * On Linux a builder of the platform is preferred, because it can compile packages. A Mac builds only in a grid without a Linux builder.
 */
function needsCrossBuild(platform: EnvironmentPlatform, devices: readonly DeviceRow[]): boolean {
  const builders = buildersOf(devices);
  const hasNative = builders.some((device) => hasPlatform(device, platform));
  if (systemOf(platform) === 'darwin') return !hasNative || builders.some(isLinux);
  return systemOf(platform) !== 'linux' || (!hasNative && builders.some(canCrossBuild));
}

/** More than the default if a job has more, but never so much that it fits no builder. */
function buildMemoryMiB(jobs: readonly JobSpec[], builders: readonly DeviceRow[]): number {
  const largest = Math.max(0, ...builders.map(memoryMiBOf));
  const wanted = Math.max(...jobs.map(({ limits }) => limits.memoryMiB));
  return Math.max(BUILD_LIMITS.memoryMiB, Math.min(wanted, 2 * BUILD_LIMITS.memoryMiB, largest - BUILDER_RESERVE_MIB));
}

/** The build may run whenever one of the jobs may. Their pools, which they share, apply to it. Their sites, devices and GPUs do not. */
export function buildSpec(build: BuildOrder, jobs: readonly JobSpec[], devices: readonly DeviceRow[]): JobSpec {
  const mostPermissive = (name: 'power' | 'owner') => (jobs.some(({ constraints }) => constraints?.[name] === 'any') ? 'any' : undefined);
  const pools = jobs[0]?.constraints?.pools;
  // Packages run code while they are installed. An image is only unpacked, and so are the packages of a cross build.
  const isNative = imageOf(build.request) === undefined && !needsCrossBuild(build.platform, devices);
  const spec = JobSpec.parse({
    version: 1,
    name: `build ${environmentName(build.request)}`,
    run: ['corpgrid-build'],
    shards: { count: 1 },
    limits: { ...BUILD_LIMITS, memoryMiB: buildMemoryMiB(jobs, buildersFor(build, isNative, devices)) },
    // The install scripts of such a job must not run in the reduced sandbox of grade `own` either.
    ...(demandsSandbox(jobs[0]) && { resources: { sandbox: 'limited' } }),
    priority: Math.max(...jobs.map(({ priority }) => priority)),
    constraints: {
      power: mostPermissive('power'),
      owner: mostPermissive('owner'),
      ...(pools !== undefined && { pools }),
      ...(isNative && { arch: [archOf(build.platform)] }),
      ...(isNative && systemOf(build.platform) === 'darwin' && { os: 'darwin' }),
    },
  });
  return {
    ...spec,
    build,
    ...(jobs[0]?.byAdmin && { byAdmin: true }),
    ...(jobs.some((job) => policyOf(job).servesModel) && { forServer: true }),
  };
}

/** Whether the job's demands, other than its environment, allow the device. */
function suits({ spec, tenant }: Pick<JobRow, 'spec' | 'tenant'>, { id, capabilities, trusted }: DeviceRow): boolean {
  if (capabilities === null) return false;
  const { sites, excludeDevices = [] } = spec.constraints ?? {};
  const { cores = 1, memoryMiB = 0, gpu } = spec.resources ?? {};
  const gpus = capabilities.gpus.filter(
    (each) =>
      isChosenGpu(gpuChoiceOf(spec), gpuTraitsOf(each)) &&
      each.backend === (gpu?.backend ?? each.backend) &&
      each.memoryBytes >= (gpu?.vramMiB ?? 0) * MIB,
  );
  const access = accessNeedsOf(spec, tenant);
  return (
    (sites === undefined || sites.includes(capabilities.site ?? '')) &&
    !excludeDevices.includes(id) &&
    Math.max(capabilities.cores, capabilities.slots) >= cores &&
    capabilities.memoryBytes >= Math.max(memoryMiB, spec.limits.memoryMiB) * MIB &&
    gpus.length >= (gpu?.count ?? 0) &&
    (access === undefined || accessBlock(access, capabilities.access, trusted) === null)
  );
}

/** The platform of most Linux devices that could run the job, preferably one for which a builder exists. If none could, all count. */
function commonestPlatform(
  request: EnvironmentRequest,
  job: Pick<JobRow, 'spec' | 'tenant'>,
  devices: readonly DeviceRow[],
): EnvironmentPlatform {
  const linux = devices.filter(({ state, capabilities }) => state !== 'revoked' && capabilities?.os === 'linux');
  const suitable = linux.filter((device) => suits(job, device));
  const weightOf = (arch: string): number => {
    const hasArch = ({ capabilities }: DeviceRow): boolean => capabilities?.arch === arch;
    const count = (suitable.length > 0 ? suitable : linux).filter(hasArch).length;
    const isBuildable = imageOf(request) !== undefined || linux.filter(hasArch).some(({ builder }) => builder);
    // The bonus makes an architecture that can be built outweigh one that cannot.
    return count + (count > 0 && isBuildable ? linux.length : 0);
  };
  return weightOf('arm64') > weightOf('x64') ? 'linux-arm64' : 'linux-x64';
}

/**
 * The platforms to build the job's environment for. A job for Linux alone gets one. Otherwise each named system that can run the command
 * gets those of its enrolled devices, or else its usual one. A job that allows every system leaves out those without a device.
 */
export function platformsOf(
  request: EnvironmentRequest,
  job: Pick<JobRow, 'spec' | 'tenant'>,
  devices: readonly DeviceRow[],
): EnvironmentPlatform[] {
  if (request.lock !== undefined) return [request.lock.platform];
  const { os = ['linux'], arch = ['x64', 'arm64'] } = job.spec.constraints ?? {};
  const usable = systemsOf(job.spec) ?? os;
  const allowed = EnvironmentPlatform.options.filter((platform) => usable.includes(systemOf(platform)) && arch.includes(archOf(platform)));
  const [linux, ...moreLinux] = allowed.filter((platform) => systemOf(platform) === 'linux');
  if (linux !== undefined && (os.length === 1 || needsLinux(job.spec))) {
    return [moreLinux.length === 0 ? linux : commonestPlatform(request, job, devices)];
  }
  const enrolled = allowed.filter((platform) =>
    devices.some((each) => each.state !== 'revoked' && hasPlatform(each, platform) && suits(job, each)),
  );
  if (os.length === SYSTEMS.length) return enrolled.length > 0 ? enrolled : allowed.slice(0, 1);
  return [...Map.groupBy(allowed, systemOf).values()].flatMap((platforms) => {
    const used = platforms.filter((platform) => enrolled.includes(platform));
    return used.length > 0 ? used : platforms.slice(0, 1);
  });
}

/** Formats the hash of a seed as a UUID of version 8. */
export function buildJobId(seed: string): string {
  return sha256Hex(Buffer.from(seed)).replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12}).*/, '$1-$2-8$3-8$4-$5');
}
