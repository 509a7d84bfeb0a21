import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import type { Gpu } from '#contract/agent/agent-link.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';

import { type ComputeDevice, PROCESSOR } from './compute-device.ts';

/** What the owner lets models have: what is fit for them, nothing, or the GPUs with these places. */
export type GpuWish = 'auto' | 'off' | readonly number[];

/** Why a GPU computes no models, and what to do about it. */
export interface Unused {
  readonly reason: string;
  readonly fix?: string | undefined;
}

/** The GPUs that an engine sees, by name, or why it computes on none. */
export type EngineTrial = { readonly names: readonly string[] } | Unused;

export interface GpuPlan {
  /** What computes on each GPU, in the order in which they were found. */
  readonly uses: readonly (ModelEngine | Unused)[];
  /** What computes a model in the memory of these GPUs. None: what works in the machine's own, which is its processor or a GPU without memory. */
  deviceFor(gpus: readonly number[]): ComputeDevice;
}

export interface PlanOptions {
  readonly wish: GpuWish;
  /** The agent's own. What is hidden from it stays hidden. */
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly tryEngine: (engine: ModelEngine) => Promise<EngineTrial>;
}

const CUDA_VISIBLE = 'CUDA_VISIBLE_DEVICES';
const VULKAN_VISIBLE = 'GGML_VK_VISIBLE_DEVICES';

/** Engines that compute on a GPU of this kind, the faster first. */
const ENGINES_FOR: Readonly<Record<FoundGpu['backend'], readonly ModelEngine[]>> = {
  cuda: ['cuda', 'vulkan'],
  vulkan: ['vulkan'],
  metal: ['metal'],
};

/** Finds out what computes models on which GPU. */
export async function planGpus(found: readonly FoundGpu[], { wish, environment, tryEngine }: PlanOptions): Promise<GpuPlan> {
  const trials = new Map<ModelEngine, Promise<EngineTrial>>();
  const tried = (engine: ModelEngine): Promise<EngineTrial> => {
    const trial = trials.get(engine) ?? tryEngine(engine);
    trials.set(engine, trial);
    return trial;
  };
  const order = vulkanOrder(found);

  async function useOf(gpu: FoundGpu, at: number): Promise<ModelEngine | Unused> {
    const refusal = refusalOf(gpu, at, found, wish, environment);
    if (refusal !== null) return refusal;
    let why: Unused | undefined;
    for (const engine of ENGINES_FOR[gpu.backend]) {
      const trial = await tried(engine);
      const unused = 'names' in trial ? (engine === 'vulkan' ? mistaken(found, order, trial.names.length) : null) : trial;
      if (unused === null) return engine;
      // Of two engines the last is the one that needs least.
      why = unused;
    }
    return why ?? { reason: 'no engine computes on it' };
  }
  const uses = await Promise.all(found.map(useOf));
  const seenByVulkan = await trials.get('vulkan');

  function visible(engine: ModelEngine, gpus: readonly number[]): Record<string, string> {
    if (engine === 'cuda') return { [CUDA_VISIBLE]: gpus.map((at) => found[at]?.uuid ?? String(at)).join(',') };
    if (engine !== 'vulkan' || seenByVulkan === undefined || !('names' in seenByVulkan) || seenByVulkan.names.length === gpus.length)
      return {};
    const shown = environment[VULKAN_VISIBLE]?.split(',');
    return { [VULKAN_VISIBLE]: gpus.map((at) => shown?.[order.indexOf(at)] ?? String(order.indexOf(at))).join(',') };
  }

  return {
    uses,
    deviceFor(given) {
      const inMachineMemory = found.findIndex((gpu, at) => gpu.memoryBytes === 0 && typeof uses[at] === 'string');
      const gpus = given.length > 0 || inMachineMemory < 0 ? given : [inMachineMemory];
      const engine = uses[gpus[0] ?? -1];
      return typeof engine === 'string' ? { engine, gpus, visible: visible(engine, gpus) } : PROCESSOR;
    },
  };
}

/** What the grid is told of each GPU. */
export function gpuCapabilities(found: readonly FoundGpu[], { uses }: GpuPlan, machineBytes: number): Gpu[] {
  return found.map(({ name, backend, memoryBytes, driver, uuid }, at) => {
    const use = uses[at] ?? { reason: 'nobody looked' };
    return {
      name: name.slice(0, 200),
      backend,
      ...(memoryBytes === 0 ? { memoryBytes: machineBytes, unified: true } : { memoryBytes }),
      ...(driver === null ? {} : { driver: driver.slice(0, 100) }),
      ...(uuid === null ? {} : { uuid: uuid.slice(0, 100) }),
      ...(typeof use === 'string' ? { engine: use } : { unused: wordsOf(use).slice(0, 500) }),
    };
  });
}

export function wordsOf({ reason, fix }: Unused): string {
  return fix === undefined ? reason : `${reason}; ${fix}`;
}

function refusalOf(
  gpu: FoundGpu,
  at: number,
  found: readonly FoundGpu[],
  wish: GpuWish,
  environment: PlanOptions['environment'],
): Unused | null {
  if (wish === 'off') return { reason: 'disabled by its owner (--gpu off)' };
  if (wish !== 'auto' && !wish.includes(at)) return { reason: 'disabled by its owner (--gpu selects others)' };
  if (wish === 'auto' && gpu.integrated)
    return { reason: 'it is a display GPU and no faster than the CPU', fix: `use it anyway with --gpu ${at}` };
  const shown = gpu.backend === 'cuda' ? environment[CUDA_VISIBLE]?.split(',') : undefined;
  const number = String(found.filter((other) => other.backend === 'cuda').indexOf(gpu));
  const isShown = shown?.some((name) => name === number || (name.startsWith('GPU-') && gpu.uuid?.startsWith(name) === true)) ?? true;
  return isShown ? null : { reason: `${CUDA_VISIBLE} hides it from the agent` };
}

/** Places in the order in which Vulkan's loader lists GPUs on Linux: integrated ones last, each kind by PCI address. */
function vulkanOrder(found: readonly FoundGpu[]): number[] {
  const places = found.map((_, at) => at);
  const of = (at: number): string => `${found[at]?.integrated === true ? 1 : 0} ${found[at]?.pci ?? ''}`;
  return places.sort((a, b) => (of(a) < of(b) ? -1 : of(a) > of(b) ? 1 : a - b));
}

/** Vulkan tells numbers only. They are those of the GPUs that were found when there are as many, or one for each that is not integrated. */
function mistaken(found: readonly FoundGpu[], order: readonly number[], seen: number): Unused | null {
  const dedicated = found.filter((gpu) => !gpu.integrated).length;
  const told = found.length === 1 || found.every((gpu) => gpu.pci !== null);
  if (seen > 0 && told && (seen === order.length || seen === dedicated)) return null;
  return { reason: `Vulkan reports ${seen} GPUs and the system ${found.length}, so they cannot be matched` };
}
