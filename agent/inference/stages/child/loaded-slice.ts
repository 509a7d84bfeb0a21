import { architectureOf } from '#contract/gguf/gguf-frame.ts';
import type { KvCacheType } from '#contract/gguf/memory-estimate.ts';
import { layoutOf } from '#contract/gguf/model-layout.ts';
import { type LayerRange, splitRuleOf } from '#contract/gguf/split-architectures.ts';
import { type FrameShape, MAX_BATCH_ROWS, type RowBatch, rowCountOf, type Segment } from '#contract/inference/stage-frame.ts';

import { readModelFrame } from '../../gguf-header.ts';
import type { LoadOptions } from '../../host-protocol.ts';
import { WARM_UP_DRAFT_ROWS } from '../../llama-cpp/drafts/draft-planner.ts';
import { warmUpPromptRows } from '../../llama-cpp/warm-up.ts';
import { BATCH_SIZE } from '../../llama-cpp/rounds.ts';
import { CALLBACKS, koffi, type Libllama, nativeArray, type Pointer } from './libllama.ts';
import { SliceCache } from './slice-cache.ts';

const CACHE_TYPES: Readonly<Record<KvCacheType, number>> = { f16: 1, q4_0: 2, q8_0: 8 };
const CONTEXT_PADDING = 256;
/** `LLAMA_ROPE_TYPE_MROPE` and `LLAMA_ROPE_TYPE_IMROPE`, with which a row has four positions. */
const MULTI_SECTION_ROPES: ReadonlySet<number> = new Set([8, 40]);
export interface SliceOptions extends Pick<LoadOptions, 'modelPath' | 'contextSize' | 'sequences' | 'kvCache' | 'threads' | 'gpu'> {
  readonly layers: LayerRange;
  readonly modelLayers: number;
  readonly onLoadProgress?: (share: number) => void;
  /** Element 0 is 1 while a batch is computed. Another thread reads it. */
  readonly busy?: Int32Array;
}

/** A slice with all layers takes tokens. Any other takes rows: one vector of hidden state per token. */
export type SliceBatch = RowBatch | { readonly segments: readonly Segment[]; readonly tokens: readonly number[] };

/** The layers of one stage in libllama, with their caches. */
export class LoadedSlice {
  readonly shape: FrameShape;
  readonly cache: SliceCache;
  readonly vocabulary: Pointer;
  readonly #lib: Libllama;
  readonly #options: SliceOptions;
  readonly #model: Pointer;
  readonly #context: Pointer;
  readonly #callback: Pointer | null;
  readonly #inputWidth: number;
  readonly #hasSections: boolean;
  readonly #overwritesEmbeddings: boolean;
  readonly #batch: ReturnType<typeof batchArrays>;
  /** The rest of the current batch's rows, by the name of the tensor that they are written to or read from. */
  readonly #transfers = new Map<string, { readonly isInput: boolean; rest: Float32Array; isOverrun: boolean }>();
  readonly #outputName: string;

  /** @throws Error if the engine refuses the file or lacks memory; it writes the reason to standard error */
  constructor(lib: Libllama, options: SliceOptions) {
    const { modelPath, contextSize, sequences, kvCache = 'f16', threads, layers, modelLayers } = options;
    const frame = readModelFrame(modelPath);
    const isLast = layers.to === modelLayers;
    const isWhole = layers.to - layers.from === modelLayers;
    const rule = splitRuleOf(architectureOf(frame));
    if (!isWhole && rule === undefined) throw new Error(`the architecture ${architectureOf(frame)} is not verified for splitting`);
    this.#lib = lib;
    this.#options = options;
    this.#model = loadModel(lib, options);
    this.#outputName = `l_out-${lib.layerCount(this.#model) - 1}`;
    this.#inputWidth = lib.inputWidth(this.#model);
    this.#hasSections = MULTI_SECTION_ROPES.has(lib.ropeType(this.#model));
    this.#overwritesEmbeddings = !isWhole && rule?.overwritesEmbeddings === true;
    this.#batch = batchArrays(this.#inputWidth);
    this.shape = { width: lib.width(this.#model), sequences, contextSize };
    this.vocabulary = lib.vocabulary(this.#model);
    const onNode = (tensor: Pointer, isAsking: boolean): boolean => this.#onNode(tensor, isAsking);
    this.#callback = isLast && !this.#overwritesEmbeddings ? null : koffi.register(onNode, CALLBACKS.node);

    const window = layoutOf(frame)?.layers.some((layer) => layer.window > 0) === true ? lib.window(this.#model) : 0;
    // As in node-llama-cpp. The batch size determines the size of a sliding window's cache, and so the order of the sums over it.
    const batchSize = Math.min(BATCH_SIZE, contextSize) + (window > 0 ? 1 : 0);
    const context = lib.createContext(this.#model, {
      ...lib.contextDefaults(),
      n_ctx: Math.ceil(contextSize / CONTEXT_PADDING) * CONTEXT_PADDING * sequences,
      n_batch: batchSize,
      n_ubatch: batchSize,
      n_seq_max: sequences,
      n_threads: threads,
      n_threads_batch: threads,
      type_k: CACHE_TYPES[kvCache],
      type_v: CACHE_TYPES[kvCache],
      swa_full: false,
      cb_eval: this.#callback,
    });
    if (context === null) throw new Error('the engine could not create a context for the slice');
    this.#context = context;
    this.cache = new SliceCache(lib, this.#model, context, window);
  }

  /** Computes dummy rows, so that GPU kernels are compiled and a slice that cannot be computed fails during the load. */
  warmUp(): void {
    const { gpu, layers, modelLayers, contextSize } = this.#options;
    const promptRows = warmUpPromptRows(contextSize);
    for (const rows of gpu === false ? [1] : [...promptRows, ...WARM_UP_DRAFT_ROWS, 1]) {
      const outputs = promptRows.includes(rows) ? [rows - 1] : Array.from({ length: rows }, (_, row) => row);
      const segments = [{ sequence: 0, position: 0, rows, checkpoint: false }];
      const batch = { segments, rows: new Float32Array(rows * this.shape.width) };
      if (layers.to < modelLayers) this.forward(batch);
      // A slice with all layers does not overwrite embeddings, so for some architectures it must not be given rows.
      else this.finish(layers.from === 0 ? { segments, tokens: Array.from({ length: rows }, () => 0) } : batch, outputs);
    }
    this.cache.clear();
  }

  /** Computes a batch on a stage before the head, and returns the hidden states after its last layer. @throws BadFrame */
  forward(batch: RowBatch): Float32Array {
    const output = new Float32Array(batch.rows.length);
    this.#transfers.set(this.#outputName, { isInput: false, rest: output, isOverrun: false });
    // The last layer computes only the rows that are marked as outputs.
    this.#batch.outputs.view.fill(1);
    this.#decode(batch);
    return output;
  }

  /** Computes a batch on the head (the last stage), and keeps the logits of the rows at these indices. @throws BadFrame */
  finish(batch: SliceBatch, outputs: readonly number[]): void {
    const { view } = this.#batch.outputs;
    view.fill(0);
    for (const row of outputs) view[row] = 1;
    this.#decode(batch);
  }

  /** The logits of a row of the last batch. They are valid until the next one. */
  logits(row: number): Float32Array {
    const address = this.#lib.logits(this.#context, row);
    if (address === null) throw new Error(`the engine has no logits for row ${row}`);
    return new Float32Array(koffi.view(address, this.#lib.vocabularySize(this.vocabulary) * Float32Array.BYTES_PER_ELEMENT));
  }

  /** Sets the number of CPU threads, up to the number that the slice was loaded with. */
  useThreads(threads: number): void {
    const used = Math.max(1, Math.min(threads, this.#options.threads));
    this.#lib.setThreads(this.#context, used, used);
  }

  dispose(): void {
    this.#lib.freeContext(this.#context);
    this.#lib.freeModel(this.#model);
    if (this.#callback !== null) koffi.unregister(this.#callback);
  }

  #decode(batch: SliceBatch): void {
    const { busy } = this.#options;
    if (busy !== undefined) Atomics.store(busy, 0, 1);
    try {
      for (const segment of batch.segments) this.cache.prepare(segment);
      const status = this.#lib.decode(this.#context, this.#fill(batch));
      if (status !== 0) throw new Error(`the engine could not compute a batch (status ${status})`);
      for (const [name, { rest, isOverrun }] of this.#transfers)
        if (rest.length > 0 || isOverrun) throw new Error(`the engine's tensor ${name} does not have the rows of the batch`);
    } finally {
      this.#transfers.clear();
      if (busy !== undefined) Atomics.store(busy, 0, 0);
    }
  }

  /** Writes the batch into the native arrays, and returns the `llama_batch`. */
  #fill(batch: SliceBatch): Parameters<Libllama['decode']>[1] {
    const { tokens, rows, positions, sequences, sequenceCounts, sequenceLists, outputs } = this.#batch;
    const { width } = this.shape;
    const count = rowCountOf(batch.segments);
    let row = 0;
    for (const segment of batch.segments) {
      for (let i = 0; i < segment.rows; i++, row++) {
        positions.view[row] = segment.position + i;
        sequences.view[row] = segment.sequence;
      }
    }
    const takesTokens = 'tokens' in batch || this.#overwritesEmbeddings;
    if ('tokens' in batch) tokens.view.set(batch.tokens);
    else if (takesTokens) this.#transfers.set('embd', { isInput: true, rest: batch.rows, isOverrun: false });
    else {
      // The rest of a wider input row is for images, and stays 0.
      for (let i = 0; i < count; i++) rows.view.set(batch.rows.subarray(i * width, (i + 1) * width), i * this.#inputWidth);
      // The engine reads four arrays of positions for rows, and makes the same ones itself for tokens.
      if (this.#hasSections)
        positions.view
          .copyWithin(count, 0, count)
          .copyWithin(2 * count, 0, count)
          .fill(0, 3 * count, 4 * count);
    }
    return {
      n_tokens: count,
      token: takesTokens ? tokens.address : null,
      embd: takesTokens ? null : rows.address,
      pos: positions.address,
      n_seq_id: sequenceCounts.address,
      seq_id: sequenceLists.address,
      logits: outputs.address,
    };
  }

  /** The engine asks before each node whether to stop after it, and then calls again. It may compute a batch in several graphs. */
  #onNode(tensor: Pointer, isAsking: boolean): boolean {
    const transfer = this.#transfers.get(this.#lib.tensorName(tensor));
    if (isAsking || transfer === undefined) return !isAsking || transfer !== undefined;
    const bytes = this.#lib.tensorBytes(tensor);
    if (bytes > transfer.rest.byteLength) transfer.isOverrun = true;
    else (transfer.isInput ? this.#lib.writeTensor : this.#lib.readTensor)(tensor, transfer.rest, 0, bytes);
    transfer.rest = transfer.rest.subarray(bytes / Float32Array.BYTES_PER_ELEMENT);
    return true;
  }
}

function loadModel(lib: Libllama, { modelPath, gpu, onLoadProgress }: SliceOptions): Pointer {
  const onProgress = (share: number): boolean => {
    onLoadProgress?.(share);
    return true;
  };
  const progress = koffi.register(onProgress, CALLBACKS.progress);
  try {
    // An empty list of devices keeps a CPU stage off a GPU whose back end is built in, as Metal is.
    const placement = gpu === false ? { devices: nativeArray(BigUint64Array, 1).address, n_gpu_layers: 0 } : {};
    const model = lib.loadModel(modelPath, { ...lib.modelDefaults(), ...placement, check_tensors: true, progress_callback: progress });
    if (model === null) throw new Error('the engine could not load the slice');
    return model;
  } finally {
    koffi.unregister(progress);
  }
}

/** The arrays of a `llama_batch`, in which each row belongs to one sequence. */
function batchArrays(inputWidth: number) {
  const sequences = nativeArray(Int32Array, MAX_BATCH_ROWS);
  const sequenceCounts = nativeArray(Int32Array, MAX_BATCH_ROWS);
  const sequenceLists = nativeArray(BigUint64Array, MAX_BATCH_ROWS);
  sequenceCounts.view.fill(1);
  for (let row = 0; row < MAX_BATCH_ROWS; row++) sequenceLists.view[row] = sequences.address + BigInt(row * Int32Array.BYTES_PER_ELEMENT);
  return {
    tokens: nativeArray(Int32Array, MAX_BATCH_ROWS),
    rows: nativeArray(Float32Array, MAX_BATCH_ROWS * inputWidth),
    positions: nativeArray(Int32Array, 4 * MAX_BATCH_ROWS),
    outputs: nativeArray(Int8Array, MAX_BATCH_ROWS),
    sequences,
    sequenceCounts,
    sequenceLists,
  };
}
