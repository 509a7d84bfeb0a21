import { readFile } from 'node:fs/promises';

import { z } from 'zod';

import { type Waiter, WHEN_IDLE } from '#agent/engines/engine-installs.ts';
import { buildOf, type EngineName, installCommand, isEngineInstalled, SERVERS } from '#agent/engines/engines.ts';
import { type ComputeDevice, type DeviceChoices, PROCESSOR } from '#agent/inference/compute-device.ts';
import { type GpuPlan, unusedText } from '#agent/inference/gpu-plan.ts';
import { ServedError } from '#agent/inference/http-engine/http-client.ts';
import { VOCABULARY_MISMATCH } from '#agent/inference/llama-server/vocabulary-check.ts';
import { type Offload, planOffload } from '#agent/inference/offload.ts';
import type { LoadServer } from '#agent/inference/vision-host.ts';
import { replaceFile } from '#runtime/os/durable-file.ts';
import { ONNX } from '#contract/gguf/gguf-onnx.ts';
import { projectorMemory } from '#contract/gguf/gguf-projector.ts';
import { estimateModelMemory, largeBatchesOf, type ModelUse } from '#contract/gguf/memory-estimate.ts';
import { ENGINE_REFUSES } from '#contract/inference/model-trial.ts';
import { parseJson } from '#contract/json-value.ts';
import { MIB } from '#contract/primitives.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError, messageOf } from '#runtime/errors.ts';

import type { ModelEngines, ReadyEngine } from './model-engines.ts';
import type { LoadOrder } from './models.protocol.ts';
import { hashesOf, identityOf, type OfferedModel } from './offered-model.ts';

/** The shares of the first plan's layers and caches that each try leaves on the GPUs. The CPU comes last. */
const GPU_SHARES = [1, 0.85, 0.6, 0.3];
/** The part of a GPU's measured free memory that is left for the driver's own allocations. */
const MARGIN_BYTES = 256 * MIB;
/** How long a failure is remembered. Its cause, such as another program on the GPU, may pass. */
const REMEMBER_MS = 6 * 3_600_000;
/** The wait before a failed llama-server is tried again, because each start may interrupt the model's text completions. */
const SERVER_RETRY_MS = 300_000;
const MAX_CAUSE_LENGTH = 300;
/** How many ways to divide a model between GPUs and main memory have failed to load, and why the first did. */
const FailedLoads = z.object({ count: z.number(), cause: z.string(), at: z.number() });
const PlansFile = z.array(z.tuple([z.string(), FailedLoads])).catch([]);

export interface StepsArgs {
  readonly clock: Clock;
  readonly plansFile?: string | undefined;
  /** The GPUs and their engines, as the agent has advertised them to the grid. */
  readonly gpus: GpuPlan;
  readonly engines?: Pick<ModelEngines, 'builtIn' | 'server' | 'onnx'> | undefined;
  /** The main memory that one more model may take. */
  readonly freeBytes: () => number;
  /** What the loaded models take of Metal's working set. */
  readonly metalBytes: () => number;
}

export interface Load extends Waiter {
  readonly offer: OfferedModel;
  readonly use: ModelUse;
  readonly order: LoadOrder;
  /** The operator's `--llama-server` runs the model. */
  readonly usesOperatorServer: boolean;
}

/** Chooses the engine and the hardware for loading a model, and puts less of the model on the GPUs after each failure. */
export class LoadSteps {
  readonly #args: StepsArgs;
  #failed = new Map<string, z.infer<typeof FailedLoads>>();
  #fileSynced: Promise<void>;
  /** Why a build of llama-server cannot run a model, by the build and the model's files. */
  readonly #unsuitable = new Map<string, { readonly failure: string; readonly until: number }>();

  constructor(args: StepsArgs) {
    this.#args = args;
    const text = args.plansFile === undefined ? Promise.resolve('') : readFile(args.plansFile, 'utf8').catch(() => '');
    this.#fileSynced = text.then((json) => void (this.#failed = new Map(PlansFile.parse(parseJson(json)))));
  }

  /** Saves or forgets the failures of a load. If the write fails, the same loads are merely tried again after a restart. */
  #remember(key: string, failed?: z.infer<typeof FailedLoads>): Promise<void> {
    if (failed === undefined) this.#failed.delete(key);
    else this.#failed.set(key, failed);
    const { plansFile } = this.#args;
    const json = JSON.stringify([...this.#failed]);
    return plansFile === undefined
      ? this.#fileSynced
      : (this.#fileSynced = this.#fileSynced.then(() => replaceFile(plansFile, json)).catch(() => {}));
  }

  /** Yields the devices to try, in order. The caller passes the reason for each failed load to `next`. */
  async *of(load: Load): DeviceChoices {
    const { engines, gpus: plan } = this.#args;
    const { offer, order } = load;
    if (offer.file.header.architecture === ONNX) {
      await engines?.onnx(load);
      return void (yield PROCESSOR);
    }
    if (engines === undefined || load.usesOperatorServer) return void (yield* this.#devicesToTry({ plan }, load, []));
    const notes: string[] = [];
    const hasExperts = offer.file.header.layout?.layers.some(({ expertBytes }) => expertBytes > 0) === true;
    // The built-in engine moves whole layers only.
    const movesExperts =
      hasExperts && order.plan.gpuBytes !== undefined && order.gpus?.length === 1 && (offer.file.header.purpose ?? 'text') === 'text';
    const servers = SERVERS.filter((name) => buildOf(name));
    if (movesExperts && servers.some(isEngineInstalled)) {
      const failures = new Set<string>();
      for (const name of servers.filter(isEngineInstalled)) {
        const server = await this.#findServer(name, load);
        failures.add(typeof server === 'string' ? server : yield* this.#devicesToTry(server, load, [], true));
      }
      notes.push(`llama-server did not load it on the GPU: ${[...failures].join('; ')}`);
    } else if (movesExperts && servers.length > 0)
      notes.push(
        `to keep only its experts in main memory from its next load on, run \`${installCommand('llama-server')}\` on this machine`,
      );
    yield* this.#devicesToTry(await engines.builtIn(order.gpus ?? [], load), load, notes);
  }

  /** Tries the builds of llama-server until one runs a vision model. @throws ServedError with the reason of each */
  async loadImageServer(load: Load, loadServer: LoadServer): Promise<void> {
    const failures: string[] = [];
    const servers = SERVERS.filter((name) => buildOf(name));
    for (const name of servers) {
      const server = await this.#findServer(name, load);
      const failure =
        typeof server === 'string'
          ? server
          : await loadServer(() => this.#devicesToTry(server, load, []), await this.#fitsSecondCopy(server, load)).catch(messageOf);
      if (typeof failure !== 'string') return;
      load.signal.throwIfAborted();
      const key = serverKey(name, load);
      if (typeof server !== 'string' && this.#unsuitable.get(key)?.until !== Infinity)
        this.#unsuitable.set(key, { failure, until: this.#args.clock.wall() + SERVER_RETRY_MS });
      failures.push(`${name}: ${failure}`);
      if (failure.includes(WHEN_IDLE) && !servers.slice(failures.length).some(isEngineInstalled))
        throw new ServedError('NOT_READY', failure);
    }
    const isPermanent = servers.slice(-1).every((name) => this.#unsuitable.get(serverKey(name, load))?.until === Infinity);
    throw new ServedError(isPermanent ? 'UNSUPPORTED' : 'NOT_READY', `no engine for images runs it (${failures.join('; ')})`);
  }

  /** A build of llama-server, or why it cannot be used. */
  async #findServer(name: EngineName, load: Load): Promise<ReadyEngine | string> {
    const known = this.#unsuitable.get(serverKey(name, load));
    if (known !== undefined && this.#args.clock.wall() < known.until) return known.failure;
    const server = await this.#args.engines?.server(name, load.offer.file, load).catch(messageOf);
    load.signal.throwIfAborted();
    return server ?? 'this agent installs no engines';
  }

  /** The grid has not reserved memory for a second copy of the model, so that may take only half of what is free. */
  async #fitsSecondCopy(server: ReadyEngine, { offer, use, order }: Load): Promise<boolean> {
    const device = server.plan.deviceFor(order.gpus ?? []);
    const bytes = estimateModelMemory(offer.file.header, use) + projectorMemory(offer.projector);
    const onGpus = device.engine === false ? [] : [await this.#measureFreeGpuBytes(server, device)];
    return [this.#args.freeBytes(), ...onGpus].every((free) => Number.isFinite(free) && bytes <= free / 2);
  }

  /** Yields the ways to load the model with this engine, from the most on the GPUs to the CPU alone. Returns the last failure. */
  async *#devicesToTry(
    engine: ReadyEngine,
    load: Load,
    notes: readonly string[],
    needsGpu = false,
  ): AsyncGenerator<ComputeDevice, string, string> {
    const { clock, gpus: advertised, freeBytes } = this.#args;
    const { plan, server } = engine;
    const { offer, use, order } = load;
    // The grid does not know the size of a GPU whose engine was installed after the agent started.
    const newlySizedGpus = [...advertised.gpus.keys()].filter(
      (at) => advertised.gpus[at]?.isSizeUnknown === true && typeof plan.uses[at] === 'string',
    );
    const device = plan.deviceFor(order.gpus?.length ? order.gpus : newlySizedGpus);
    const isServer = server !== undefined || load.usesOperatorServer;
    const limits = { gpus: device.gpus.length, movesExperts: isServer };
    const planWithin = (gpuBytes: number): Offload => planOffload(offer.file.header, use, { ...limits, gpuBytes });
    const granted = order.plan.gpuBytes ?? Infinity;
    const extraBytes = (offer.adapter?.file.size ?? 0) + projectorMemory(offer.projector);
    const room = Math.min(granted, await this.#measureFreeGpuBytes(engine, device)) - extraBytes;
    const batch = largeBatchesOf(offer.file.header, use.contextSize).find(
      ({ size, bytes }) => size <= (order.plan.batchSize ?? 0) && planWithin(Infinity).gpuBytes + limits.gpus * bytes <= room,
    );
    // If that load fails, the large batch is given up before any layer.
    const withBatch = batch === undefined || isServer ? [] : [{ ...device, batchSize: batch.size }];
    const onGpus: ComputeDevice[] =
      device.engine === false ? [] : [...withBatch, ...offloadsOf(planWithin, room).map((offload) => ({ ...device, offload }))];
    const key = JSON.stringify([identityOf(offer), use, limits, onGpus[0], engine.name, plan.gpus.map(({ driver }) => driver)]);
    await this.#fileSynced;
    for (const [known, { at }] of this.#failed) if (Math.abs(clock.wall() - at) > REMEMBER_MS) this.#failed.delete(known);

    let failure = whyNoGpu(plan);
    for (const [index, step] of [...onGpus, ...(needsGpu ? [] : [PROCESSOR])].entries()) {
      // Skip the GPU plans that have failed recently. The CPU is never skipped.
      const { count = 0, cause } = this.#failed.get(key) ?? {};
      if (index < Math.min(count, onGpus.length)) continue;
      const why = step.engine === false && index === 0 ? failure : (plan.notes?.[device.gpus[0] ?? -1] ?? '');
      const note = [...notes, why, cause === undefined ? '' : `a load with more on the GPU failed: ${cause}`].filter(Boolean).join('; ');
      // The grid has reserved main memory only for its own plan.
      const cpuBytes = step.engine === false ? planWithin(0).cpuBytes : (step.offload?.cpuBytes ?? 0);
      if (order.gpus?.length && cpuBytes > Math.max(planWithin(granted - extraBytes).cpuBytes, freeBytes())) {
        await this.#remember(key);
        throw new GridError('MODEL_FAILED', `too little main memory is free for the layers outside the GPU; ${note || failure}`);
      }
      failure = yield { ...step, server, note: note || undefined };
      // A GPU's back end may fail on a file that the CPU loads.
      if (
        engine.name !== undefined &&
        (failure.includes(VOCABULARY_MISMATCH) || (failure.includes(ENGINE_REFUSES) && step.engine === false))
      ) {
        this.#unsuitable.set(serverKey(engine.name, load), { failure, until: Infinity });
        break;
      }
      await this.#remember(key, { count: index + 1, cause: cause ?? failure.slice(0, MAX_CAUSE_LENGTH), at: clock.wall() });
    }
    // Every try has failed, so a lack of GPU memory was not the cause, and the failures are forgotten.
    await this.#remember(key);
    return failure;
  }

  /** Measures the free memory where the grid may not know it. With CUDA, the grid has the driver's readings. */
  async #measureFreeGpuBytes({ plan, tryEngine }: ReadyEngine, { engine, visible }: ComputeDevice): Promise<number> {
    if (engine === 'metal') return (plan.workingSetBytes || Infinity) - this.#args.metalBytes() - MARGIN_BYTES;
    const seen = engine === 'vulkan' ? await tryEngine?.(engine, visible) : undefined;
    return seen !== undefined && 'names' in seen ? (seen.freeBytes ?? Infinity) - MARGIN_BYTES : Infinity;
  }
}

function serverKey(name: EngineName, { offer }: Load): string {
  return [name, ...hashesOf(offer)].join();
}

/** The plans on GPUs, the largest first. Undefined stands for the whole model. */
function offloadsOf(planWithin: (gpuBytes: number) => Offload, room: number): (Offload | undefined)[] {
  const whole = planWithin(Infinity);
  const first = planWithin(room);
  const none = planWithin(0);
  const plans = GPU_SHARES.map((share) => (share === 1 ? first : planWithin(none.gpuBytes + share * (first.gpuBytes - none.gpuBytes))));
  return plans
    .filter(({ gpuBytes }, at) => gpuBytes !== plans[at - 1]?.gpuBytes)
    .flatMap((plan) => (plan.gpuBytes === whole.gpuBytes ? [undefined] : plan.gpuLayers > 0 || plan === first ? [plan] : []));
}

/** Empty on a machine without a GPU. */
function whyNoGpu({ uses }: GpuPlan): string {
  const reasons = uses.map((use) => (typeof use === 'string' ? 'too little of its memory is free' : unusedText(use)));
  return [...new Set(reasons)].map((reason) => `GPU ${reasons.indexOf(reason)} is unused: ${reason}`).join('; ');
}
