import { cudaSelector, type FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import { hidingVariable } from '#agent/telemetry/gpus/visible-gpus.ts';
import type { Gpu } from '#contract/agent/agent-link.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';

import { type ComputeDevice, PROCESSOR } from './compute-device.ts';
import { matchVulkanDevices, type VulkanDevice } from './gpu-matching.ts';

/** The GPUs that the operator allows for models: all but integrated ones, none, or those with these indices. */
export type GpuSelection = 'auto' | 'off' | readonly number[];

/** Why a GPU runs no models or no jobs, and how to fix that. */
export interface Unused {
  readonly reason: string;
  readonly fix?: string | undefined;
}

/** The GPUs that an engine sees. The size is their sum, and `integrated` tells whether all of them use the machine's memory. */
export interface SeenGpus {
  readonly names: readonly string[];
  readonly memoryBytes?: number | undefined;
  readonly freeBytes?: number | undefined;
  readonly integrated?: boolean | undefined;
  /** Why one of the GPUs did not compute the test kernel. */
  readonly failure?: string | undefined;
}

/** A trial that reached its time limit, which does not show that the engine fails. */
export interface TimedOut extends Unused {
  readonly timedOut: true;
  /** The first model repeats the trial with a longer limit. Until then, the plan assumes that the engine will work. */
  readonly isDeferred?: boolean;
}

/** `missing` names a package that the first model installs. Until then, the plan assumes that the engine will work. */
export type EngineTrial = SeenGpus | Unused | TimedOut | { readonly missing: string };

export interface GpuPlan {
  /** Per GPU, why no job may get it. */
  readonly notOffered?: readonly (Unused | null)[];
  /** Per GPU, whether it is the integrated one beside a card, which even a kernel gets only on request. */
  readonly onRequest?: readonly boolean[];
  /** The detected GPUs, with the kind and the size that their engine reports. */
  readonly gpus: readonly FoundGpu[];
  /** Per GPU: its engine, or why it runs no models. */
  readonly uses: readonly (ModelEngine | Unused)[];
  /** Per GPU: why it does not use its fastest engine, or that its engine is not installed yet. */
  readonly notes?: readonly (string | undefined)[];
  /** An engine is not installed or not tried yet, so `deviceFor` must not be used. */
  readonly isProvisional?: boolean;
  /** A trial has timed out, so a later plan may use more GPUs. */
  readonly hasTimedOut?: boolean;
  /** The part of main memory that Metal may use. */
  readonly workingSetBytes?: number | undefined;
  /** The device for a model in the memory of these GPUs. For an empty list it is the CPU, or a GPU that uses the machine's memory. */
  deviceFor(gpus: readonly number[]): ComputeDevice;
}

type Variables = Readonly<Record<string, string>>;

export interface PlanOptions {
  readonly selection: GpuSelection;
  /** The agent's environment. GPUs that it hides stay hidden. */
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** @param visible variables that select GPUs */
  readonly tryEngine: (engine: ModelEngine, visible?: Variables) => Promise<EngineTrial>;
  /** Why jobs cannot open the GPU with this index. A plan that is only for models needs none. */
  readonly tryDevices?: ((at: number) => Promise<Unused | null>) | undefined;
}

const CUDA_VISIBLE = 'CUDA_VISIBLE_DEVICES';
const VULKAN_VISIBLE = 'GGML_VK_VISIBLE_DEVICES';
/** Vulkan's indices also count software drivers, and a second driver of the same GPU, which the engine leaves out. */
const MAX_SKIPPED_DEVICES = 8;

/** The faster engine first. */
const ENGINES_FOR: Readonly<Record<FoundGpu['backend'], readonly ModelEngine[]>> = {
  cuda: ['cuda', 'vulkan'],
  vulkan: ['vulkan'],
  metal: ['metal'],
};

interface Planned {
  readonly gpu: FoundGpu;
  readonly use: ModelEngine | Unused;
  /** The value that selects this GPU in the engine's environment variable. */
  readonly selector?: string | undefined;
  readonly note?: string | undefined;
  readonly workingSetBytes?: number | undefined;
}

/** Chooses the engine of each GPU by trying the engines. */
export async function planGpus(found: readonly FoundGpu[], options: PlanOptions): Promise<GpuPlan> {
  const { selection, environment, tryDevices } = options;
  const trials = new Map<ModelEngine, Promise<EngineTrial>>();
  let vulkan: Promise<VulkanDevice[]> | undefined;
  const timeOuts = new Map<ModelEngine, TimedOut>();

  async function tryEngine(engine: ModelEngine, visible?: Variables): Promise<EngineTrial> {
    const trial = timeOuts.get(engine) ?? (await options.tryEngine(engine, visible));
    if ('timedOut' in trial) timeOuts.set(engine, trial);
    return trial;
  }

  async function planWith(engine: ModelEngine, gpu: FoundGpu, at: number): Promise<Planned> {
    const trying = trials.get(engine) ?? tryEngine(engine);
    trials.set(engine, trying);
    const trial = await trying;
    if ('missing' in trial) return { gpu, use: engine, note: `the first model installs the ${trial.missing} engine` };
    if (!('names' in trial)) return { gpu, use: trial };
    const failed = (failure: string): Planned => ({ gpu, use: { reason: `the engine for ${engine} cannot compute on it: ${failure}` } });
    if (engine === 'metal')
      return trial.failure !== undefined ? failed(trial.failure) : { gpu, use: engine, workingSetBytes: trial.memoryBytes };
    if (engine === 'cuda') {
      const selector = cudaSelector(gpu, environment) ?? String(at);
      const singleGpuTrial =
        gpu.isSizeUnknown === true || trial.failure !== undefined ? await tryEngine(engine, { [CUDA_VISIBLE]: selector }) : trial;
      if ('reason' in singleGpuTrial) return { gpu, use: singleGpuTrial };
      if ('names' in singleGpuTrial && singleGpuTrial.failure !== undefined) return failed(singleGpuTrial.failure);
      return {
        gpu: gpu.isSizeUnknown === true && 'names' in singleGpuTrial ? withMemorySize(gpu, singleGpuTrial.memoryBytes) : gpu,
        use: engine,
        selector,
      };
    }
    const device = matchVulkanDevices(found, await (vulkan ??= listVulkanDevices(trial, { ...options, tryEngine })))[at];
    if (device === undefined)
      return { gpu, use: { reason: `it cannot be matched with a GPU that Vulkan reports (${trial.names.join(', ')})` } };
    if (device.failure !== undefined) return failed(device.failure);
    if (device.integrated === true && gpu.backend === 'vulkan') {
      return { gpu: { ...gpu, integrated: true, memoryBytes: 0, isSizeUnknown: false }, use: engine, selector: device.index };
    }
    return { gpu: gpu.isSizeUnknown === true ? withMemorySize(gpu, device.memoryBytes) : gpu, use: engine, selector: device.index };
  }

  async function plan(gpu: FoundGpu, at: number): Promise<Planned> {
    const refusal = exclusionOf(gpu, found, options) ?? integratedGpuRefusal(gpu, at, selection);
    if (refusal !== null) return { gpu, use: refusal };
    let planned: Planned = { gpu, use: { reason: 'no engine supports it' } };
    const reasons = new Set<string>();
    for (const engine of ENGINES_FOR[gpu.backend]) {
      planned = await planWith(engine, gpu, at);
      const timeOut = typeof planned.use === 'string' ? undefined : timeOuts.get(engine);
      if (timeOut?.isDeferred === true) planned = { gpu, use: engine, note: `${timeOut.reason}, so the first model tries it again` };
      else if (timeOut !== undefined) planned = { gpu, use: { reason: timeOut.reason } };
      if (typeof planned.use === 'string') break;
      reasons.add(planned.use.reason);
    }
    const reason = [...reasons].join('; ');
    if (typeof planned.use !== 'string') return { gpu, use: { ...planned.use, reason } };
    if (planned.gpu.isSizeUnknown === true)
      return { gpu, use: { reason: planned.note ?? 'neither its driver nor the engine reports its memory size' } };
    return { ...planned, use: integratedGpuRefusal(planned.gpu, at, selection) ?? planned.use, note: reason || planned.note };
  }

  const planned = await Promise.all(found.map(plan));
  const notOffered = await Promise.all(found.map(async (gpu, at) => exclusionOf(gpu, found, options) ?? tryDevices?.(at) ?? null));
  const hasCard = planned.some(({ gpu }, at) => notOffered[at] === null && !gpu.integrated);
  return {
    gpus: planned.map(({ gpu }) => gpu),
    notOffered,
    onRequest: planned.map(({ gpu }, at) => notOffered[at] === null && selection === 'auto' && gpu.integrated && hasCard),
    uses: planned.map(({ use }) => use),
    notes: planned.map(({ note }) => note),
    isProvisional:
      (await Promise.all(trials.values())).some((trial) => 'missing' in trial) ||
      [...timeOuts.values()].some(({ isDeferred }) => isDeferred),
    hasTimedOut: timeOuts.size > 0,
    workingSetBytes: planned[0]?.workingSetBytes,
    deviceFor(given) {
      const inMachineMemory = planned.findIndex(({ gpu, use }) => gpu.memoryBytes === 0 && typeof use === 'string');
      const wanted = given.length > 0 || inMachineMemory < 0 ? given : [inMachineMemory];
      const engine = wanted.map((at) => planned[at]?.use).find((use) => typeof use === 'string');
      if (engine === undefined) return PROCESSOR;
      // The grid may have chosen the GPUs from a provisional plan.
      const gpus = wanted.filter((at) => planned[at]?.use === engine);
      const selectors = gpus.map((at) => planned[at]?.selector).join(',');
      return { engine, gpus, visible: engine === 'metal' ? {} : { [engine === 'cuda' ? CUDA_VISIBLE : VULKAN_VISIBLE]: selectors } };
    },
  };
}

function withMemorySize(gpu: FoundGpu, memoryBytes = 0): FoundGpu {
  return { ...gpu, memoryBytes, isSizeUnknown: memoryBytes === 0 };
}

/** The engine reports only the total memory of its GPUs, so each is tried alone. That also finds its index. */
async function listVulkanDevices({ names }: SeenGpus, { environment, tryEngine }: PlanOptions): Promise<VulkanDevice[]> {
  const given = environment[VULKAN_VISIBLE]?.split(/[, ]+/);
  const devices: VulkanDevice[] = [];
  for (const index of given ?? Array.from({ length: names.length + MAX_SKIPPED_DEVICES }, (_, n) => String(n))) {
    const name = names[devices.length];
    if (name === undefined) break;
    const singleGpuTrial = await tryEngine('vulkan', { [VULKAN_VISIBLE]: index });
    if ('names' in singleGpuTrial && singleGpuTrial.names.join() === name)
      devices.push({
        name,
        index,
        memoryBytes: singleGpuTrial.memoryBytes,
        integrated: singleGpuTrial.integrated,
        failure: singleGpuTrial.failure,
      });
  }
  return devices;
}

/** The GPUs as the agent advertises them. */
export function gpuCapabilities({ gpus, uses, notOffered, onRequest }: GpuPlan, machineBytes: number): Gpu[] {
  return gpus.map(({ name, backend, memoryBytes, isSizeUnknown, driver, uuid, reservedBytes }, at) => {
    const use = uses[at] ?? { reason: 'not checked' };
    const refusal = notOffered?.[at];
    return {
      name: name.slice(0, 200),
      backend,
      ...(memoryBytes === 0 && isSizeUnknown !== true ? { memoryBytes: machineBytes, unified: true } : { memoryBytes }),
      ...(reservedBytes !== undefined && { reservedBytes }),
      ...(driver === null ? {} : { driver: driver.slice(0, 100) }),
      ...(uuid === null ? {} : { uuid: uuid.slice(0, 100) }),
      ...(typeof use === 'string' ? { engine: use } : { unused: unusedText(use) }),
      ...(refusal && { withheld: true, notOffered: unusedText(refusal) }),
      ...(onRequest?.[at] === true && { withheld: true, onRequest: true }),
    };
  });
}

export function unusedText({ reason, fix }: Unused): string {
  return [reason, fix ?? []].flat().join('; ').slice(0, 500);
}

/** Why neither models nor jobs may use the GPU. */
function exclusionOf(gpu: FoundGpu, found: readonly FoundGpu[], { selection, environment }: PlanOptions): Unused | null {
  if (selection === 'off') return { reason: 'disabled by its owner (--gpu off)' };
  if (selection !== 'auto' && !selection.includes(found.indexOf(gpu))) return { reason: 'disabled by its owner (--gpu selects others)' };
  const variable = hidingVariable(environment, gpu, found);
  return variable === undefined ? null : { reason: `${variable} hides it from the agent` };
}

function integratedGpuRefusal(gpu: FoundGpu, at: number, selection: GpuSelection): Unused | null {
  if (selection !== 'auto' || !gpu.integrated) return null;
  return { reason: 'it is a display GPU and no faster than the CPU', fix: `use it anyway with --gpu ${at}` };
}
