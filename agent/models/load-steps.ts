import type { Waiter } from '#agent/engines/engine-installs.ts';
import { buildsOf, installCommand, isEngineInstalled } from '#agent/engines/engines.ts';
import { type ComputeDevice, type DeviceChoices, PROCESSOR } from '#agent/inference/compute-device.ts';
import { type GpuPlan, unusedText } from '#agent/inference/gpu-plan.ts';
import { type Offload, planOffload } from '#agent/inference/offload.ts';
import { projectorMemory } from '#contract/gguf/gguf-projector.ts';
import type { ModelUse } from '#contract/gguf/memory-estimate.ts';
import { MIB } from '#contract/primitives.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError, messageOf } from '#runtime/errors.ts';

import type { ModelEngines, ReadyEngine } from './model-engines.ts';
import type { LoadOrder } from './models.protocol.ts';
import { identityOf, type OfferedModel } from './offered-model.ts';

/** The shares of the first plan's layers and caches that each try leaves on the GPUs. The CPU comes last. */
const SHARES = [1, 0.85, 0.6, 0.3];
/** What a measured figure leaves for the driver's own allocations. */
const MARGIN_BYTES = 256 * MIB;
/** The cause of a failure, such as another program on the GPU, may pass. */
const REMEMBER_MS = 6 * 3_600_000;
const MAX_CAUSE_LENGTH = 300;

export interface StepsArgs {
  readonly clock: Clock;
  /** The plan that the agent has advertised. */
  readonly gpus: GpuPlan;
  readonly engines?: Pick<ModelEngines, 'builtIn' | 'server'> | undefined;
  /** The main memory that one more model may take. */
  readonly freeBytes: () => number;
  /** What the loaded models take of Metal's working set. */
  readonly metalBytes: () => number;
}

export interface Load extends Waiter {
  readonly offer: OfferedModel;
  readonly use: ModelUse;
  readonly order: LoadOrder;
  /** The operator's `--llama-server` runs it. */
  readonly hasGivenServer: boolean;
}

/** Chooses the engine of a load and the place of its layers, and steps down after each failure. */
export class LoadSteps {
  readonly #args: StepsArgs;
  /** How many of a model's plans have failed, and why the first did. */
  readonly #failed = new Map<string, { readonly count: number; readonly cause: string; readonly at: number }>();

  constructor(args: StepsArgs) {
    this.#args = args;
  }

  async *of(load: Load): DeviceChoices {
    const { engines, gpus: plan } = this.#args;
    const { offer, order } = load;
    if (engines === undefined || load.hasGivenServer) return void (yield* this.#on({ plan }, load, []));
    const notes: string[] = [];
    const hasExperts = offer.file.header.layout?.layers.some(({ expertBytes }) => expertBytes > 0) === true;
    // The built-in engine moves whole layers only.
    const movesExperts =
      hasExperts && order.plan?.gpuBytes !== undefined && order.gpus?.length === 1 && !offer.file.header.hasEncoderSettings;
    if (offer.projector !== undefined || (movesExperts && isEngineInstalled('llama-server'))) {
      const server = await engines.server(offer.file, load).catch(messageOf);
      load.signal.throwIfAborted();
      const failure = typeof server === 'string' ? server : yield* this.#on(server, load, [], offer.projector === undefined);
      notes.push(`${offer.projector === undefined ? 'llama-server did not load it on the GPU' : 'it reads no images'}: ${failure}`);
    } else if (movesExperts && buildsOf('llama-server').length > 0)
      notes.push(
        `to keep only its experts in main memory from its next load on, run \`${installCommand('llama-server')}\` on this machine`,
      );
    yield* this.#on(await engines.builtIn(order.gpus ?? [], load), load, notes);
  }

  /** Returns the last failure. */
  async *#on(engine: ReadyEngine, load: Load, notes: readonly string[], needsGpu = false): AsyncGenerator<ComputeDevice, string, string> {
    const { clock, gpus: advertised, freeBytes } = this.#args;
    const [{ plan, server }, { offer, use, order }] = [engine, load];
    // The grid does not know the size of a GPU whose engine was installed after the agent started.
    const sized = [...advertised.gpus.keys()].filter(
      (at) => advertised.gpus[at]?.isSizeUnknown === true && typeof plan.uses[at] === 'string',
    );
    const device = plan.deviceFor(order.gpus?.length ? order.gpus : sized);
    const limits = { gpus: device.gpus.length, movesExperts: server !== undefined || load.hasGivenServer };
    const within = (gpuBytes: number): Offload => planOffload(offer.file.header, use, { ...limits, gpuBytes });
    const granted = order.plan?.gpuBytes ?? Infinity;
    const extraBytes = (offer.adapter?.file.size ?? 0) + projectorMemory(offer.projector);
    const room = Math.min(granted, await this.#measure(engine, device)) - extraBytes;
    const onGpus = device.engine === false ? [] : offloadsOf(within, room).map((offload) => ({ ...device, offload }));
    const key = JSON.stringify([identityOf(offer), use, limits, onGpus[0]]);
    for (const [known, { at }] of this.#failed) if (clock.now() - at > REMEMBER_MS) this.#failed.delete(known);

    let failure = whyNoGpu(plan);
    for (const [index, step] of [...onGpus, ...(needsGpu ? [] : [PROCESSOR])].entries()) {
      const { count = 0, cause } = this.#failed.get(key) ?? {};
      if (index < count) continue;
      const why = step.engine === false && index === 0 ? failure : (plan.notes?.[device.gpus[0] ?? -1] ?? '');
      const note = [...notes, why, cause === undefined ? '' : `a load with more on the GPU failed: ${cause}`].filter(Boolean).join('; ');
      // The grid has reserved main memory only for its own plan.
      const cpuBytes = step.engine === false ? within(0).cpuBytes : (step.offload?.cpuBytes ?? 0);
      if (order.gpus?.length && cpuBytes > Math.max(within(granted - extraBytes).cpuBytes, freeBytes())) {
        this.#failed.delete(key);
        throw new GridError('MODEL_FAILED', `too little main memory is free for the layers outside the GPU; ${note || failure}`);
      }
      failure = yield { ...step, server, note: note || undefined };
      this.#failed.set(key, { count: index + 1, cause: cause ?? failure.slice(0, MAX_CAUSE_LENGTH), at: clock.now() });
    }
    // The size of the plan was not the cause.
    this.#failed.delete(key);
    return failure;
  }

  /** The free memory, where the grid may not know it. With CUDA it has the driver's readings. */
  async #measure({ plan, tryEngine }: ReadyEngine, { engine, visible }: ComputeDevice): Promise<number> {
    if (engine === 'metal') return (plan.workingSetBytes || Infinity) - this.#args.metalBytes() - MARGIN_BYTES;
    const seen = engine === 'vulkan' ? await tryEngine?.(engine, visible) : undefined;
    return seen !== undefined && 'names' in seen ? (seen.freeBytes ?? Infinity) - MARGIN_BYTES : Infinity;
  }
}

/** The plans on GPUs, the largest first. Undefined stands for the whole model. */
function offloadsOf(within: (gpuBytes: number) => Offload, room: number): (Offload | undefined)[] {
  const [whole, first, none] = [within(Infinity), within(room), within(0)];
  const plans = SHARES.map((share) => (share === 1 ? first : within(none.gpuBytes + share * (first.gpuBytes - none.gpuBytes))));
  return plans
    .filter(({ gpuBytes }, at) => gpuBytes !== plans[at - 1]?.gpuBytes)
    .flatMap((plan) => (plan.gpuBytes === whole.gpuBytes ? [undefined] : plan.gpuLayers > 0 || plan === first ? [plan] : []));
}

/** Empty on a machine without a GPU. */
function whyNoGpu({ uses }: GpuPlan): string {
  const reasons = uses.map((use) => (typeof use === 'string' ? 'too little of its memory is free' : unusedText(use)));
  return [...new Set(reasons)].map((reason) => `GPU ${reasons.indexOf(reason)} is unused: ${reason}`).join('; ');
}
