import type { MemoryClaimant } from '#actors/services/scheduling/memory-rule.ts';
import { type AccessNeeds, accessNeedsOf } from '#contract/agent/access-order.ts';
import { type GpuChoice, gpuChoiceOf } from '#contract/agent/gpu-choice.ts';
import { archOf, type BuiltEnvironment } from '#contract/environments/built-environment.ts';
import { firstDriverOf } from '#contract/environments/cuda-version.ts';
import { imageOf } from '#contract/environments/environment-request.ts';
import { hasEffects } from '#contract/jobs/job-access.ts';
import { inputSizesOf } from '#contract/data/job-sizes.ts';
import { continuesOnFailure, type JobSpec } from '#contract/jobs/job-spec.ts';
import { type JobPolicy, policyOf } from '#contract/jobs/spec/job-policy.ts';
import { isVerified, classByOf, needsDistinctOwners, quorumOf } from '#contract/jobs/spec/trust.ts';
import { captureIn, hasRoot, localViewIn } from '#contract/environments/capture.ts';
import { environmentsOf, needsLinux, systemsOf } from '#contract/jobs/job-systems.ts';
import { languagesOf } from '#contract/jobs/kernels/gpu-kernel.ts';
import type { KernelLanguage } from '#contract/jobs/kernels/kernel-sources.ts';
import type { ClassBy } from '#contract/jobs/machine-class.ts';
import {
  Constraints,
  reservationOf,
  SANDBOX_GRADES,
  type GpuBackend,
  type JobKind,
  type Resources,
  type SandboxGrade,
  usesCountedResources,
} from '#contract/jobs/requirements.ts';
import { type JobScope, jobScopeOf } from '#contract/pools/job-scope.ts';
import { MIB } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { programOf } from '#store/program.ts';
import { allowsRepetition, yieldsToModels } from '#actors/services/scheduling/job-rules.ts';
import { adaptsMemory } from '#actors/services/scheduling/memory.ts';

/** The resources and properties that one attempt of a job needs from its machine. */
export interface Demand {
  readonly scope: JobScope;
  readonly kind: JobKind;
  readonly policy: JobPolicy;
  /** The hash of the module, by which reputation and backoff are tracked. */
  readonly app: string;
  /** A hash of the arguments and inputs. Jobs with the same hash are expected to fail alike. */
  readonly work: string;
  readonly cores: number;
  readonly memoryMiB: number;
  /** Present if the job adapts its memory: the recent peaks on this coordinator's machines, and the reservation that follows from them. */
  measured?: { readonly peaksMiB: readonly number[]; readonly reservedMiB: number } | undefined;
  /** Set if this demand is for one shard whose memory limit, `memoryMiB`, is stored with the shard and reserved in full. */
  readonly hasOwnLimit?: true;
  readonly diskMiB: number;
  /** The least disk space that the job's bundles and environment take in an agent's caches. */
  readonly cachedMiB?: number;
  /** The size of the largest input that belongs to a single shard. */
  readonly inputMiB?: number;
  readonly gpus: number;
  readonly gpuChoice: GpuChoice;
  readonly uses?: Resources['uses'];
  /** The memory needed on each GPU; null for whole GPUs. */
  readonly vramMiB: number | null;
  readonly backend: GpuBackend | null;
  /** The oldest NVIDIA driver that runs the CUDA packages of the environment; 0 for any. */
  readonly minDriver: number;
  /** The required grade, as an index into SANDBOX_GRADES; -1 for none. */
  readonly sandboxRank: number;
  readonly constraints: Constraints;
  /** What all machines of one shard must have in common; null if any machines may verify each other. */
  readonly classBy: ClassBy | null;
  /** The number of attempts that a new shard needs. */
  readonly attempts: number;
  readonly isVerified?: boolean;
  readonly needsDistinctOwners: boolean;
  readonly hasWorker?: boolean;
  readonly server?: JobSpec['server'];
  readonly isCaptured?: boolean;
  /** Only the worker of the last shard has the state that the next one needs. */
  readonly followsWorker?: boolean;
  /** An attempt of the job may keep its worker to serve further calls. */
  readonly takesCalls?: boolean;
  /** One for each platform; empty without an environment. */
  readonly environments: readonly Pick<BuiltEnvironment, 'id' | 'platform' | 'layout' | 'minSystem'>[];
  /** The systems that `os: any` would add to a job that is for Linux only because it names none. Empty for other jobs. */
  readonly systemsIfAny: readonly string[];
  /** The job builds an environment. */
  readonly isBuild: boolean;
  /** The job builds an environment, and may do so on a different platform. */
  readonly isCrossBuild: boolean;
  readonly access?: AccessNeeds | undefined;
  readonly callsModels?: boolean;
  /** For a kernel job: a machine needs one of these. */
  readonly kernelLanguages?: readonly KernelLanguage[] | undefined;
  readonly continuesOnFailure: boolean;
  /** The job has `maxParallel`, so the end of one attempt may let another one start. */
  readonly hasParallelLimit: boolean;
  /** Attempts may wait in a device's queue. False with credentials, GPUs or counted resources, which are granted with the lease. */
  readonly mayQueue: boolean;
  /** A caller or another job waits for each result. */
  readonly isAwaited: boolean;
  /**
   * The job's attempts may be interrupted to make room for other work. A connection may not survive that, so a job with side effects is
   * interrupted only if it allows retries.
   */
  readonly mayInterrupt: boolean;
  /** The job's attempts make room for a model, even without `mayInterrupt`. */
  readonly yieldsToModels?: boolean;
  /** The time between the job's checkpoints; 0 without any. */
  readonly checkpointMs: number;
}

const ANYWHERE: Constraints = Constraints.parse({});
const OTHER_SYSTEMS: Constraints = Constraints.parse({ os: ['darwin', 'win32'] });

function constraintsOf(spec: JobSpec): Constraints {
  const { constraints = ANYWHERE } = spec;
  const arch = [...new Set(environmentsOf(spec).map(({ platform }) => archOf(platform)))];
  return spec.kind === 'process' ? { ...constraints, os: systemsOf(spec), ...(arch.length > 0 && { arch }) } : constraints;
}

export function demandOf(spec: JobSpec, tenant = ''): Demand {
  const { resources = {} } = spec;
  const policy = policyOf(spec);
  const { shared, own } = inputSizesOf(spec);
  const capture = captureIn(spec.env);
  const cuda = spec.environmentBuild?.cuda ?? capture?.cuda;
  const isLinuxByDefault = spec.kind === 'process' && spec.build === undefined && spec.constraints?.os === undefined && !needsLinux(spec);
  return {
    scope: jobScopeOf({ tenant, spec }),
    kind: spec.kind,
    policy,
    app: programOf(spec).sha256,
    work: workOf(spec),
    ...reservationOf(spec),
    ...(adaptsMemory(spec) && { measured: { peaksMiB: [], reservedMiB: spec.limits.memoryMiB } }),
    diskMiB: resources.diskMiB ?? 0,
    cachedMiB: shared / MIB,
    inputMiB: Math.floor(own / MIB),
    gpus: resources.gpu?.count ?? 0,
    gpuChoice: gpuChoiceOf(spec),
    uses: resources.uses,
    vramMiB: resources.gpu?.vramMiB ?? null,
    backend: resources.gpu?.backend ?? (cuda === undefined ? null : 'cuda'),
    minDriver: firstDriverOf(cuda ?? 0),
    sandboxRank: rankOf(resources.sandbox),
    constraints: constraintsOf(spec),
    classBy: classByOf(spec),
    attempts: quorumOf(spec),
    isVerified: isVerified(spec),
    needsDistinctOwners: needsDistinctOwners(spec),
    hasWorker: spec.worker !== undefined,
    ...(spec.server && { server: spec.server }),
    ...(hasRoot(localViewIn(spec.env)) && { isCaptured: true }),
    ...((spec.deployment !== undefined || (spec.worker !== undefined && spec.maxParallel === 1)) && { followsWorker: true }),
    ...(spec.open?.calls !== undefined && { takesCalls: true }),
    environments: environmentsOf(spec),
    systemsIfAny:
      isLinuxByDefault && !policy.needsExec ? (systemsOf({ ...spec, builtEnvironment: undefined, constraints: OTHER_SYSTEMS }) ?? []) : [],
    isBuild: spec.build !== undefined,
    isCrossBuild: spec.build !== undefined && imageOf(spec.build.request) === undefined && spec.constraints?.arch === undefined,
    access: accessNeedsOf(spec, tenant),
    callsModels: spec.network?.grid === true,
    kernelLanguages: spec.kernel && languagesOf(spec.kernel),
    continuesOnFailure: continuesOnFailure(spec),
    hasParallelLimit: spec.maxParallel !== undefined,
    mayQueue:
      !hasEffects(spec) &&
      resources.gpu === undefined &&
      !usesCountedResources(spec) &&
      spec.open?.calls === undefined &&
      !policy.servesModel,
    isAwaited: spec.open !== undefined || spec.build !== undefined || spec.server?.purpose.claimant === 'request',
    mayInterrupt: allowsRepetition(spec) && spec.build === undefined && policy.interruptionBar === null,
    yieldsToModels: yieldsToModels(spec),
    checkpointMs: 1_000 * (spec.checkpoint?.everySeconds ?? 0),
  };
}

/** Hashes only the count and the first of the inputs, because this runs for every job that opens. */
function workOf({ args, shards }: Pick<JobSpec, 'args' | 'shards'>): string {
  const asked = 'inputs' in shards ? [shards.inputs.length, shards.inputs[0]] : 'table' in shards ? shards.table.object : shards;
  return sha256Hex(Buffer.from(JSON.stringify([args, asked])));
}

/** A model takes no slot, so neither does its server. The attempt of a job that is not known yet takes one. */
export function slotsOf(demand: Demand | undefined): number {
  return demand?.policy.servesModel === true ? 0 : 1;
}

/** A model server takes room as a model does. */
export function claimantOf(demand: Demand | undefined): MemoryClaimant {
  return demand?.server?.purpose.claimant ?? 'job';
}

export function rankOf(grade: SandboxGrade | undefined): number {
  return grade === undefined ? -1 : SANDBOX_GRADES.indexOf(grade);
}
