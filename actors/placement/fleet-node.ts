import type { AccessOffer } from '#contract/agent/access-order.ts';
import { type Capabilities, QUEUES } from '#contract/agent/agent-link.ts';
import { type Ceilings, ceilingsOf } from '#contract/agent/machine-limits.ts';
import { CHUNKS } from '#contract/agent/peer-link.ts';
import { isTooHot, type Vitals } from '#contract/agent/vitals.ts';
import { type EnvironmentLayout, layoutsOf, platformOf } from '#contract/environments/built-environment.ts';
import { CROSS_BUILDS, ENVIRONMENT_BUILDS, PIP_OVERRIDES } from '#contract/environments/environment-request.ts';
import { FILE_TIMES } from '#contract/jobs/file-times.ts';
import { type KernelSupport, kernelSupportOf } from '#contract/jobs/kernels/kernel-needs.ts';
import { type KernelLanguage, runsOn } from '#contract/jobs/kernels/kernel-sources.ts';
import { machineClasses, type MachineClasses } from '#contract/jobs/machine-class.ts';
import { CMD_QUOTES } from '#contract/jobs/cmd-line.ts';
import { LONG_COMMANDS, PROCESS_TREE } from '#contract/jobs/process-fields.ts';
import { WORKERS } from '#contract/jobs/worker.ts';
import type { GpuBackend, JobKind } from '#contract/jobs/requirements.ts';
import { type Membership, UNPOOLED } from '#contract/pools/pool-rules.ts';
import { MIB } from '#contract/primitives.ts';
import { DISPLACEMENTS, featuresOfLevel, REGULAR_INPUTS, SHARED_MEMORY_LIMIT } from '#contract/agent/protocol-level.ts';

import { rankOf, type Demand } from './demand.ts';

/** An amount of a machine's main memory, and of the memory of each of its GPUs. */
export interface MemoryShare {
  readonly memoryMiB: number;
  readonly vramMiB: readonly number[];
}

/** The memory that is unavailable to jobs. `models` is the part of it that models hold, if they hold any. */
export interface TakenMemory extends MemoryShare {
  readonly models?: MemoryShare | undefined;
  /** The part of `models` that gives way to jobs. */
  readonly yielding?: MemoryShare | undefined;
  /** Words for the loaded models. */
  readonly holders?: readonly string[];
  /** A request for a model waits for the memory of the running shards. */
  readonly isAwaited?: boolean;
}

/** What model-room.ts knows and decides about a machine. */
interface NodeModels extends Pick<TakenMemory, 'yielding' | 'holders' | 'isAwaited'> {
  /** The name of each model that the machine offers, and the MiB that it needs. */
  readonly own: readonly (readonly [name: string, needMiB: number])[];
  readonly downloads: boolean;
  /** The GPUs with their own memory that compute models. */
  readonly gpus: readonly number[];
  loaded: MemoryShare | undefined;
  /** The needs of the models for which it keeps memory. */
  hostedMiB: number[];
  /** No other connected machine runs jobs that call models. */
  isOnlyWorker: boolean;
}

/** One GPU of a machine and the use of its memory. */
export interface NodeGpu {
  readonly backend: GpuBackend;
  /** The kernel languages that run on it. */
  readonly languages: readonly KernelLanguage[];
  /** The agent offers it to no job. */
  readonly isWithheld?: boolean;
  /** The major version of NVIDIA's driver; undefined for other GPUs, and if it is unknown. */
  readonly driver?: number | undefined;
  readonly totalMiB: number;
  /** Reserved for attempts. */
  claimedMiB: number;
  /** Used by anything but attempts, including models, according to telemetry. */
  foreignMiB: number;
  /** Used by anything but attempts, according to the device's ledger. */
  takenMiB: number;
}

/**
 * A device as placement sees it: its capabilities, its condition, and the resources reserved for attempts. Free memory is what is neither
 * reserved nor used by others. Use by others is the agent's reading of total use minus the reservations at that time, so an attempt counts
 * as using all that it reserved. The device's ledger gives a second figure, which includes models that no reading shows yet. The greater of
 * the two applies, so nothing is counted twice.
 */
export interface FleetNode {
  readonly device: string;
  readonly os: Capabilities['os'];
  readonly arch: Capabilities['arch'];
  readonly kinds: readonly JobKind[];
  readonly platform: string;
  readonly buildsAcross: boolean;
  readonly hasProcessTree: boolean;
  readonly takesLongCommands: boolean;
  readonly setsFileTimes: boolean;
  readonly passesCmdQuotes?: boolean;
  readonly runsWorkers: boolean;
  readonly sharesMemory?: boolean;
  readonly displaces: boolean;
  readonly hasQueues: boolean;
  readonly takesChunks: boolean;
  readonly hasRegularInputs?: boolean;
  /** The layouts of environments that it can mount. */
  readonly layouts: readonly EnvironmentLayout[];
  /** The machine's agent can build environments. It gets builds only if an admin has also made it a builder. */
  readonly canBuild: boolean;
  readonly takesPipOverrides: boolean;
  isBuilder: boolean;
  readonly kernels: KernelSupport;
  readonly access: AccessOffer | undefined;
  trusted: boolean;
  membership: Membership;
  readonly models: NodeModels;
  readonly site: string | null;
  readonly sandboxRank: number;
  readonly ownSandbox?: Capabilities['ownSandbox'];
  readonly classes: MachineClasses;
  /** The cores that the machine has. */
  readonly machineCores: number;
  /** The cores that can be reserved: at least one per slot, because the operator may configure more slots than cores. */
  readonly cores: number;
  readonly memoryMiB: number;
  readonly slots: number;
  readonly gpus: readonly NodeGpu[];
  draining: boolean;
  /** The socket is disconnected, but the session may resume. */
  suspended: boolean;
  /** The time of its last heartbeat, on a monotonic clock. */
  lastSeenAt: number;
  vitals: Vitals;
  /** From the limits in `vitals`. */
  ceilings: Ceilings;
  /** The machine's agent suspends all work until the machine has cooled down. */
  tooHot: boolean;
  foreignMemoryMiB: number;
  takenMemoryMiB: number;
  /** The load average per core. */
  load: number;
  freeSlots: number;
  claimedCores: number;
  claimedMemoryMiB: number;
  claimedDiskMiB: number;
  claimedInputMiB: number;
}

export interface NodeOptions {
  readonly device: string;
  readonly capabilities: Capabilities;
  readonly vitals: Vitals;
  readonly draining?: boolean;
  readonly trusted?: boolean | undefined;
  readonly membership?: Membership | undefined;
  readonly isBuilder?: boolean | undefined;
}

export function fleetNode({
  device,
  capabilities: c,
  vitals,
  draining = false,
  isBuilder = false,
  trusted = false,
  membership = UNPOOLED,
}: NodeOptions): FleetNode {
  const kernels = kernelSupportOf(c.features);
  const node: FleetNode = {
    device,
    os: c.os,
    arch: c.arch,
    platform: platformOf(c),
    buildsAcross: c.features?.includes(CROSS_BUILDS) === true,
    kinds: c.kinds,
    hasProcessTree: c.features?.includes(PROCESS_TREE) === true,
    takesLongCommands: c.features?.includes(LONG_COMMANDS) === true,
    passesCmdQuotes: c.features?.includes(CMD_QUOTES) === true,
    setsFileTimes: c.features?.includes(FILE_TIMES) === true,
    runsWorkers: c.features?.includes(WORKERS) === true,
    hasQueues: c.features?.includes(QUEUES) === true,
    takesChunks: c.features?.includes(CHUNKS) === true,
    hasRegularInputs: featuresOfLevel(c.level).includes(REGULAR_INPUTS),
    sharesMemory: featuresOfLevel(c.level).includes(SHARED_MEMORY_LIMIT),
    displaces: featuresOfLevel(c.level).includes(DISPLACEMENTS),
    layouts: layoutsOf(c.features),
    takesPipOverrides: c.features?.includes(PIP_OVERRIDES) === true,
    canBuild: c.features?.includes(ENVIRONMENT_BUILDS) === true,
    isBuilder,
    kernels,
    access: c.access,
    trusted,
    membership,
    models: {
      own: c.models.map(({ name, size, needsBytes = size }) => [name, Math.ceil(needsBytes / MIB)]),
      downloads: c.downloadsModels !== false,
      gpus: c.gpus.flatMap(({ engine, unified }, at) => (engine === undefined || unified === true ? [] : [at])),
      loaded: undefined,
      hostedMiB: [],
      isOnlyWorker: false,
    },
    site: c.site ?? null,
    sandboxRank: rankOf(c.sandbox),
    ownSandbox: c.ownSandbox,
    classes: machineClasses(c),
    machineCores: c.cores,
    cores: Math.max(c.cores, c.slots),
    memoryMiB: Math.floor(c.memoryBytes / MIB),
    slots: c.slots,
    gpus: c.gpus.map(({ backend, memoryBytes, driver = '', withheld = false }) => ({
      backend,
      driver: (backend === 'cuda' && Number.parseInt(driver)) || undefined,
      isWithheld: withheld,
      languages: kernels.languages.filter((language) => runsOn(language, { backend })),
      totalMiB: Math.floor(memoryBytes / MIB),
      claimedMiB: 0,
      foreignMiB: 0,
      takenMiB: 0,
    })),
    draining,
    suspended: false,
    lastSeenAt: 0,
    vitals,
    ceilings: ceilingsOf(undefined),
    // Assume that the machine was too hot, so that a warm one gets work only once it has cooled down.
    tooHot: true,
    foreignMemoryMiB: 0,
    takenMemoryMiB: 0,
    load: 0,
    freeSlots: 0,
    claimedCores: 0,
    claimedMemoryMiB: 0,
    claimedDiskMiB: 0,
    claimedInputMiB: 0,
  };
  readVitals(node, vitals);
  return node;
}

export function readVitals(node: FleetNode, vitals: Vitals): void {
  node.vitals = vitals;
  node.ceilings = ceilingsOf(vitals.limits);
  node.tooHot = isTooHot(vitals, node.tooHot);
  for (const [i, gpu] of node.gpus.entries()) {
    const used = vitals.gpuUsedBytes[i] ?? null;
    gpu.foreignMiB = used === null ? 0 : Math.max(0, Math.ceil(used / MIB) - gpu.claimedMiB);
  }
}

/** `load` is the load average of the whole machine. */
export function readLoad(node: FleetNode, { load, memoryFreeBytes }: { load: number; memoryFreeBytes: number }): void {
  node.load = load / node.cores;
  // A running machine always has some free memory, so 0 means that the agent could not read it.
  if (memoryFreeBytes === 0) return;
  node.foreignMemoryMiB = Math.max(0, node.memoryMiB - Math.floor(memoryFreeBytes / MIB) - node.claimedMemoryMiB);
}

/** Records the memory that is unavailable to jobs according to the device's ledger. */
export function readTaken(node: FleetNode, { memoryMiB, vramMiB, models, ...more }: TakenMemory): void {
  node.takenMemoryMiB = memoryMiB;
  Object.assign(node.models, more, { loaded: models });
  for (const [i, gpu] of node.gpus.entries()) gpu.takenMiB = vramMiB[i] ?? 0;
}

/** A copy of the machine without a share of its models: by default, those that give way to jobs. The machine itself if there is none. */
export function withoutModels(node: FleetNode, gone = node.models.yielding): FleetNode {
  const { loaded } = node.models;
  if (gone === undefined || loaded === undefined) return node;
  const less = (mib: number, gpu?: number): number => Math.max(0, mib - (gpu === undefined ? gone.memoryMiB : (gone.vramMiB[gpu] ?? 0)));
  return {
    ...node,
    takenMemoryMiB: less(node.takenMemoryMiB),
    foreignMemoryMiB: less(node.foreignMemoryMiB),
    gpus: node.gpus.map((gpu, at) => ({ ...gpu, takenMiB: less(gpu.takenMiB, at), foreignMiB: less(gpu.foreignMiB, at) })),
    models: { ...node.models, loaded: { memoryMiB: less(loaded.memoryMiB), vramMiB: loaded.vramMiB.map(less) } },
  };
}

/** The memory reserved for jobs; null if it equals `reported`, the figure last sent to the device. */
export function promisedSince({ claimedMemoryMiB, gpus }: FleetNode, reported?: MemoryShare): MemoryShare | null {
  if (claimedMemoryMiB === reported?.memoryMiB && gpus.every(({ claimedMiB }, i) => claimedMiB === reported.vramMiB[i])) return null;
  return { memoryMiB: claimedMemoryMiB, vramMiB: gpus.map(({ claimedMiB }) => claimedMiB) };
}

export function freeCores(node: FleetNode): number {
  return Math.min(node.cores, node.ceilings.cores) - node.claimedCores;
}

/** The memory that an attempt reserves on this machine. */
export function reservedOn({ sharesMemory }: FleetNode, { measured, memoryMiB }: Demand): number {
  return sharesMemory === true && measured !== undefined ? measured.reservedMiB : memoryMiB;
}

export function freeMemoryMiB(node: FleetNode): number {
  return Math.min(node.memoryMiB - node.claimedMemoryMiB - Math.max(node.foreignMemoryMiB, node.takenMemoryMiB), allowedMemoryMiB(node));
}

/** What attempts and models leave of the memory limit. Other programs do not count against it. */
export function allowedMemoryMiB({ ceilings, claimedMemoryMiB, models }: FleetNode): number {
  return ceilings.memoryMiB - claimedMemoryMiB - (models.loaded?.memoryMiB ?? 0);
}

export function freeVramMiB(gpu: NodeGpu): number {
  return Math.max(0, gpu.totalMiB - gpu.claimedMiB - Math.max(gpu.foreignMiB, gpu.takenMiB));
}

/** The memory that the demand takes of this GPU: all of it unless the demand names an amount. */
function shareOf(demand: Demand, gpu: NodeGpu): number {
  return demand.vramMiB ?? gpu.totalMiB;
}

/** An idle GPU still holds memory for its driver and its screen: less than this, and less than this part of all that it has. */
const IDLE_USE = { maxMiB: 1024, maxPart: 1 / 8 };

/** Whether a job may reserve the whole GPU. */
export function isIdle({ totalMiB, claimedMiB, foreignMiB, takenMiB }: NodeGpu): boolean {
  return claimedMiB === 0 && Math.max(foreignMiB, takenMiB) < Math.min(IDLE_USE.maxMiB, totalMiB * IDLE_USE.maxPart);
}

/** Whether the GPU is of a kind that the job can use. */
export function suitsGpu({ backend, kernel }: Demand, gpu: NodeGpu): boolean {
  if (gpu.isWithheld === true || (backend !== null && backend !== gpu.backend)) return false;
  return kernel === null || kernel.languages.some((language) => gpu.languages.includes(language));
}

export function hasDriverFor({ minDriver }: Demand, { driver = Infinity }: NodeGpu): boolean {
  return driver >= minDriver;
}

export function fitsGpu(demand: Demand, gpu: NodeGpu): boolean {
  if (!hasDriverFor(demand, gpu)) return false;
  return suitsGpu(demand, gpu) && (demand.vramMiB === null ? isIdle(gpu) : freeVramMiB(gpu) >= demand.vramMiB);
}

/** The resources that a lease reserved, so that exactly these are released. */
export interface Claim extends Pick<Demand, 'cores' | 'memoryMiB' | 'diskMiB' | 'inputMiB'> {
  readonly gpus: readonly { readonly index: number; readonly memoryMiB: number }[];
}

/**
 * Reserves the demand's resources on the node, except the slot. The fitting GPUs with the least free memory go first, so that empty ones
 * stay empty. A demand that does not fit (an attempt from before a restart) takes what is available.
 *
 * @param running the GPUs of an attempt that runs already
 */
export function charge(node: FleetNode, demand: Demand, running?: readonly number[]): Claim {
  const taken: { index: number; memoryMiB: number }[] = [];
  for (let n = 0; n < demand.gpus; n++) {
    let best = -1;
    let least = Number.POSITIVE_INFINITY;
    for (const [index, gpu] of node.gpus.entries()) {
      const free = freeVramMiB(gpu);
      if (free < least && fitsGpu(demand, gpu) && !taken.some((t) => t.index === index)) {
        best = index;
        least = free;
      }
    }
    best = running?.[n] ?? best;
    const gpu = node.gpus[best];
    if (gpu === undefined) break;
    const memoryMiB = shareOf(demand, gpu);
    gpu.claimedMiB += memoryMiB;
    taken.push({ index: best, memoryMiB });
  }
  const [{ cores, diskMiB, inputMiB = 0 }, memoryMiB] = [demand, reservedOn(node, demand)];
  node.claimedCores += cores;
  node.claimedMemoryMiB += memoryMiB;
  node.claimedDiskMiB += diskMiB;
  node.claimedInputMiB += inputMiB;
  return { cores, memoryMiB, diskMiB, inputMiB, gpus: taken };
}

export function refund(node: FleetNode, claim: Claim): void {
  node.claimedCores -= claim.cores;
  node.claimedMemoryMiB -= claim.memoryMiB;
  node.claimedDiskMiB -= claim.diskMiB;
  node.claimedInputMiB -= claim.inputMiB ?? 0;
  for (const { index, memoryMiB } of claim.gpus) {
    const gpu = node.gpus[index];
    if (gpu !== undefined) gpu.claimedMiB -= memoryMiB;
  }
}

/** Replaces a claim with one of another size. */
export function resize(node: FleetNode, claim: Claim, { cores, memoryMiB }: Pick<Claim, 'cores' | 'memoryMiB'>): Claim {
  node.claimedCores += cores - claim.cores;
  node.claimedMemoryMiB += memoryMiB - claim.memoryMiB;
  return { ...claim, cores, memoryMiB };
}

/** A read-only view of the machine on which these amounts and slots are free as well. An amount may be a part of a claim. */
export function without(node: FleetNode, amounts: readonly Claim[], slots: number): FleetNode {
  const view = { ...node, freeSlots: node.freeSlots + slots, gpus: node.gpus.map((gpu) => ({ ...gpu })) };
  for (const amount of amounts) refund(view, amount);
  return view;
}

/** A model request that waits for the memory of shards. */
export interface AwaitedLoad {
  /** Monotonic, ms. */
  readonly since: number;
  /** Whether the model would get its memory if these amounts were free as well. */
  fitsWithout(amounts: readonly Claim[]): boolean;
}

export function awaitedLoad({ models }: FleetNode): AwaitedLoad | undefined {
  return models.isAwaited === true ? { since: 0, fitsWithout: () => false } : undefined;
}
