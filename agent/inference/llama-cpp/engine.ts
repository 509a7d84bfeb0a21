import { GgmlType, GgufInsights, type Llama, LlamaLogLevel, LlamaLogLevelGreaterThan, readGgufFileInfo, type Token } from 'node-llama-cpp';

import { encoderSettingsOf } from '#contract/gguf/gguf-encoder.ts';
import { architectureOf, type GgufFrame } from '#contract/gguf/gguf-frame.ts';
import { purposeOf } from '#contract/gguf/gguf-purpose.ts';
import {
  type CheckpointLimits,
  checkpointLimitsOf,
  CHECKPOINTS,
  type KvCacheType,
  layerCacheBytes,
} from '#contract/gguf/memory-estimate.ts';
import { layoutOf } from '#contract/gguf/model-layout.ts';
import type { Host } from '#runtime/actor/host.ts';

import { readModelFrame } from '../gguf-header.ts';
import type { LoadOptions } from '../host-protocol.ts';
import { addonSequences } from './addon-sequence.ts';
import { addonContextOf } from './addon.ts';
import { Batches } from './batches.ts';
import type { Evaluating } from './evaluating.ts';
import { logSynchronously } from './ggml-calls.ts';
import { binaryFor, findGpuPackages } from './gpu-packages.ts';
import { openLlama } from './open-llama.ts';
import { createGrammars } from './grammar.ts';
import { type LoadedModel, modelTextOf } from './loaded-model.ts';
import { createNumberContexts, type NumberContext, type MemoryUsage, estimateContextMemory } from './number-contexts.ts';
import { BATCH_SIZE, Rounds } from './rounds.ts';
import { warmUp } from './warm-up.ts';

/** The minimal text context of a model that generates no text. */
const MINIMAL_CONTEXT = { contextSize: 64, sequences: 1 };

const CACHE_TYPES: Readonly<Record<KvCacheType, GgmlType>> = { f16: GgmlType.F16, q8_0: GgmlType.Q8_0, q4_0: GgmlType.Q4_0 };

/** A whole model in this process. */
export interface WholeModel extends LoadedModel {
  /** The bytes that the model and its contexts take, in GPU memory or else in main memory. */
  readonly memoryBytes: number;
  dispose(): Promise<void>;
}

export interface EngineOptions {
  readonly host: Host;
  readonly evaluating: Evaluating;
  readonly isDedicated?: boolean | undefined;
  readonly log: (level: 'info' | 'warn', text: string) => void;
  /** Called with the new total when the loaded model's memory grows. */
  readonly grown: (memoryBytes: number) => void;
  /** Receives the share of the weights that is loaded, from 0 to 1. */
  readonly onLoadProgress: (share: number) => void;
}

/** A started engine without a model. There is one per process, because parts of llama.cpp are global. */
export interface Engine {
  /** Estimates a model's memory in bytes, by a dry run of the engine's allocations. */
  estimate(options: LoadOptions): Promise<number>;
  load(options: LoadOptions): Promise<WholeModel>;
  /** Sets the number of CPU threads for all later batches. */
  useThreads(threads: number): void;
  dispose(): Promise<void>;
}

/** Sums the memory of a model and its adapter. On discrete GPUs, its main memory is not counted. */
function bytesOf(parts: readonly MemoryUsage[], { gpu, adapter, offload }: LoadOptions): number {
  const onCards = gpu === 'cuda' || gpu === 'vulkan' || offload !== undefined;
  return Math.ceil(parts.reduce((sum, { ram, vram }) => sum + vram + (onCards ? 0 : ram), adapter?.size ?? 0));
}

/** The limits and the memory of a sequence's saved states. A model whose header does not give their size gets the general limit. */
function checkpointsOf(frame: GgufFrame, { isRecurrent, isHybrid }: GgufInsights, options: LoadOptions): CheckpointLimits & MemoryUsage {
  const purpose = purposeOf(frame);
  const known = checkpointLimitsOf({ layout: layoutOf(frame), purpose }, options);
  const isUnknown = known.count === 0 && purpose === 'text' && (isRecurrent || isHybrid || architectureOf(frame) === 'deepseek4');
  const limits = isUnknown ? { count: CHECKPOINTS.min, bytes: CHECKPOINTS.bytes } : known;
  return { ...limits, ram: options.sequences * limits.bytes, vram: 0 };
}

/** The most rows of a batch; `Rounds` measures how many to use. The library knows some sliding windows that `largeBatchesOf` does not. */
function batchSizeOf({ swaSize = 0 }: GgufInsights, { batchSize = BATCH_SIZE }: LoadOptions): number {
  return swaSize > 0 ? BATCH_SIZE : batchSize;
}

async function estimate(llama: Llama, options: LoadOptions): Promise<number> {
  const insights = await GgufInsights.from(await readGgufFileInfo(options.modelPath, { logWarnings: false }), llama);
  const gpuLayers = options.gpu === false ? 0 : (options.offload?.gpuLayers ?? insights.totalLayers);
  const weights = await insights.estimateModelResourceRequirementsV2({ gpuLayers });
  const { sequences } = options;
  const own = { ram: weights.cpuRam, vram: weights.gpuVram };
  const frame = readModelFrame(options.modelPath);
  if (purposeOf(frame) !== 'text') {
    const contextSize = Math.min(options.contextSize, insights.trainContextSize ?? options.contextSize);
    return bytesOf([own, estimateContextMemory({ fileInsights: insights }, { contextSize, gpuLayers })], options);
  }
  const shape = { contextSize: options.contextSize, sequences, batchSize: batchSizeOf(insights, options), modelGpuLayers: gpuLayers };
  const type = CACHE_TYPES[options.kvCache ?? 'f16'];
  const cache = await insights.estimateContextResourceRequirementsV2({ ...shape, kvCacheKeyType: type, kvCacheValueType: type });
  return bytesOf([own, { ram: cache.cpuRam, vram: cache.gpuVram }, checkpointsOf(frame, insights, options)], options);
}

async function load(llama: Llama, given: LoadOptions, { host, evaluating, grown, onLoadProgress }: EngineOptions): Promise<WholeModel> {
  const { adapter, offload, kvCache = 'f16' } = given;
  const frame = readModelFrame(given.modelPath);
  const purpose = purposeOf(frame);
  const gpuLayers = given.gpu === false ? 0 : (offload?.gpuLayers ?? 'max');
  const model = await llama.loadModel({ modelPath: given.modelPath, checkTensors: true, onLoadProgress, gpuLayers });
  try {
    const text = modelTextOf(llama, model, { ...given, gpu: given.gpu && llama.gpu });
    // Embedding and reranking models have a fixed position table, and the engine would read past its end.
    const options =
      purpose === 'text' ? given : { ...given, contextSize: Math.min(given.contextSize, model.trainContextSize ?? given.contextSize) };
    const shape = purpose === 'text' ? { contextSize: options.contextSize, sequences: options.sequences } : MINIMAL_CONTEXT;
    const layers = layoutOf(frame)?.layers ?? [];
    // The library knows only a window that the file states, and the layout only those of the architectures that it has a rule for.
    const window = Math.max(model.fileInsights.swaSize ?? 0, ...layers.map((layer) => layer.window));
    const context = await model.createContext({
      ...shape,
      batchSize: Math.min(batchSizeOf(model.fileInsights, options), shape.contextSize),
      threads: options.threads,
      // The library would turn it off for MLA and Gemma 2, which llama.cpp supports. Attention would then take 2 KiB per head and token of
      // context, and the cache could not be quantized.
      flashAttention: 'auto',
      experimentalKvCacheKeyType: CACHE_TYPES[kvCache],
      experimentalKvCacheValueType: CACHE_TYPES[kvCache],
      failedCreationRemedy: false,
      ...(adapter && { lora: { adapters: [{ filePath: adapter.path, scale: adapter.scale }] } }),
    });
    const checkpoints = checkpointsOf(frame, model.fileInsights, options);
    const memoryBytes = (): number => bytesOf([model.memoryUsage, context.memoryUsage, checkpoints, ...numbers.memoryUsages], options);
    const threads = (): number => Math.min(options.threads, llama.maxThreads || Infinity);
    const numbers = createNumberContexts(model, options, encoderSettingsOf(frame), {
      onMade: () => grown(memoryBytes()),
      onBatch: (decoded) => evaluating.batch(decoded),
      threads,
    });
    // Run the model once, so that its context exists and its GPU kernels are compiled before it is reported as ready.
    if (purpose !== 'text') await (await (purpose === 'scores' ? numbers.ranker() : numbers.embedder())).compute([0, 0] as Token[]);
    else if (options.gpu !== false) await warmUp(model, context);
    const dispose = async (): Promise<void> => {
      await numbers.dispose();
      await context.dispose();
      await model.dispose();
    };
    const addon = addonContextOf(context);
    const order = { apart: false };
    const isSerial = process.env['UV_THREADPOOL_SIZE'] === '1';
    const batches = new Batches({
      size: context.batchSize,
      order,
      context: addon,
      threads,
      isSerial,
      onBatch: (decoded) => evaluating.batch(decoded),
    });
    const rounds = new Rounds({
      size: Math.min(BATCH_SIZE, context.batchSize),
      capacity: context.batchSize,
      order,
      host,
      evaluating,
      sequences: options.sequences,
    });
    // Two contexts take turns, because they would exceed the CPU threads, and because Vulkan's back end is not thread-safe.
    const betweenBatches = (other: NumberContext): NumberContext => ({
      ...other,
      compute: (tokens) => batches.between(() => other.compute(tokens)),
    });
    const cacheBytes = (contextSize: number): number =>
      layers.reduce((sum, layer) => sum + layerCacheBytes(layer, { contextSize, sequences: 1, kvCache }), 0);
    return {
      ...text,
      purpose,
      options,
      openSequence: addonSequences({
        model,
        context: addon,
        batches,
        contextSize: shape.contextSize,
        window,
        checkpoints,
        cacheBytes,
        piecesOf: (tokens) => rounds.piecesOf(tokens),
      }),
      roundsFor: ({ canWait }) => (canWait ? rounds.lowPriority : rounds),
      embedder: () => numbers.embedder().then(betweenBatches),
      ranker: () => numbers.ranker().then(betweenBatches),
      grammar: createGrammars(llama, model),
      get memoryBytes() {
        return memoryBytes();
      },
      dispose,
    };
  } catch (error) {
    await model.dispose();
    throw error;
  }
}

/** @throws Error if there is no prebuilt binary for this machine; this function never compiles or downloads one */
export async function startEngine(gpu: LoadOptions['gpu'], options: EngineOptions): Promise<Engine> {
  const { log } = options;
  findGpuPackages();
  const llama = await openLlama({
    gpu: binaryFor(gpu),
    logger: (level, text) => log(LlamaLogLevelGreaterThan(level, LlamaLogLevel.info) ? 'warn' : 'info', text.trim()),
    // The coordinator decides how much GPU memory may be used.
    vramPadding: 0,
    // Only the context's own thread count applies until `useThreads` is called.
    maxThreads: 0,
    // Without residency sets, macOS unwires idle weights, which delays the next request. A desktop's user needs that memory more.
    experimental: { metalSkipDisablingResidencySets: options.isDedicated === true },
  });
  if (gpu !== false) logSynchronously();
  return {
    estimate: (wanted) => estimate(llama, wanted),
    load: (wanted) => load(llama, wanted, options),
    useThreads: (threads) => void (llama.maxThreads = threads),
    dispose: () => llama.dispose(),
  };
}
