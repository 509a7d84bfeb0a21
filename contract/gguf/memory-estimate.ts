import type { GgufHeader } from './gguf-header.ts';
import { ONNX, ONNX_BATCH_TOKENS } from './gguf-onnx.ts';
import type { LayerLayout, ModelLayout } from './model-layout.ts';

/** What llama.cpp allocates for a model, computed from its header without the engine (decision 0023). */

export const KV_CACHE_TYPES = ['f16', 'q8_0', 'q4_0'] as const;
export type KvCacheType = (typeof KV_CACHE_TYPES)[number];

/** Bytes per cached value. A quantized block has 32 values and a 16-bit scale. */
const CACHE_VALUE_BYTES: Readonly<Record<KvCacheType, number>> = { f16: 2, q8_0: 34 / 32, q4_0: 18 / 32 };
const FLOAT_BYTES = 4;
const MASK_BYTES = 2;
/** The engine pads each cache to a multiple of this many tokens. */
const CACHE_PADDING = 256;
const BATCH_SIZE = 512;
const LARGE_BATCH_SIZES = [2_048, 1_024];
/** The engine's process without a model: measured at 60 to 90 MB. */
export const ENGINE_BYTES = 96 * 1024 * 1024;
/** A sequence keeps as many cache checkpoints as fit into `bytes`, but from `min` to `max`. A chat with tool calls needs two. */
export const CHECKPOINTS = { bytes: 512 * 1024 * 1024, min: 2, max: 4 };
/** A checkpoint also has headers, and the position of each token of a window. */
const CHECKPOINT_HEADER_BYTES = 256 * 1024;

export interface ModelUse {
  /** Tokens per sequence. */
  readonly contextSize: number;
  /** Parallel sequences; each has its own cache. */
  readonly sequences: number;
  /** Default: `f16`. */
  readonly kvCache?: KvCacheType | undefined;
}

/** The engine's buffers, in bytes. */
export interface MemoryParts {
  readonly weights: number;
  /** The KV cache and the recurrent state of all sequences. */
  readonly cache: number;
  /** The intermediate results of one batch. */
  readonly compute: number;
}

/** The cache of one layer for all sequences, in bytes. */
export function layerCacheBytes({ cachedValues, window, stateValues }: LayerLayout, use: ModelUse): number {
  const context = padded(use.contextSize);
  const tokens = window === 0 ? context : padded(Math.min(context, window + BATCH_SIZE));
  return Math.ceil(use.sequences * (tokens * cachedValues * CACHE_VALUE_BYTES[use.kvCache ?? 'f16'] + stateValues * FLOAT_BYTES));
}

/** The most checkpoints that one sequence keeps, and their total size. They are in main memory, also for a model on a GPU. */
export interface CheckpointLimits {
  readonly count: number;
  readonly bytes: number;
}

/** A checkpoint copies the caches that cannot be truncated: recurrent states, and windows that the context outgrows. */
export function checkpointLimitsOf({ layout, purpose = 'text' }: Pick<GgufHeader, 'layout' | 'purpose'>, use: ModelUse): CheckpointLimits {
  const layers = purpose === 'text' ? (layout?.layers ?? []) : [];
  if (!layers.some(({ window, stateValues }) => stateValues > 0 || (window > 0 && window < use.contextSize))) return { count: 0, bytes: 0 };
  const bytesOf = ({ window, cachedValues, stateValues }: LayerLayout): number =>
    Math.min(window, use.contextSize) * cachedValues * CACHE_VALUE_BYTES[use.kvCache ?? 'f16'] + stateValues * FLOAT_BYTES;
  const size = Math.ceil(layers.reduce((sum, layer) => sum + bytesOf(layer), CHECKPOINT_HEADER_BYTES));
  const count = Math.max(CHECKPOINTS.min, Math.min(CHECKPOINTS.max, Math.floor(CHECKPOINTS.bytes / size)));
  return { count, bytes: count * size };
}

type SizeFacts = Pick<GgufHeader, 'weightBytes' | 'vocabularySize' | 'purpose' | 'layout' | 'attention'>;

export function memoryPartsOf(header: SizeFacts, given: ModelUse): MemoryParts {
  const { weightBytes: weights, vocabularySize, purpose = 'text' } = header;
  const layout = header.layout ?? uniformLayout(header);
  if (layout === null) return { weights, cache: Math.ceil(weights / 5), compute: 0 };
  // Embedding and reranking models read one text at a time, in one batch.
  const use = purpose === 'text' ? given : { contextSize: given.contextSize, sequences: 1 };
  const batch = purpose === 'text' ? Math.min(BATCH_SIZE, padded(use.contextSize)) : use.contextSize;
  const cache = layout.layers.reduce((sum, layer) => sum + layerCacheBytes(layer, use), 0);
  // The logits reuse the memory of the layers' activations, but not that of the attention mask. An encoder computes none.
  const logits = cache === 0 ? 0 : vocabularySize + 5 * layout.width;
  const tokenBytes = Math.max(layout.activationValues, logits) * FLOAT_BYTES + padded(use.contextSize) * MASK_BYTES;
  return { weights, cache, compute: batch * tokenBytes };
}

/** A batch with more rows than usual, and the bytes that it adds on each GPU of the model. */
export interface LargeBatch {
  readonly size: number;
  readonly bytes: number;
  /** What it adds in main memory, where the engine fills the attention mask. */
  readonly mainBytes: number;
}

/**
 * The batches in which a GPU may read the model's prompts, the largest first. A sliding window has none: its cache grows with the batch,
 * which would change the rounding of deterministic requests.
 */
export function largeBatchesOf(header: SizeFacts, contextSize: number): LargeBatch[] {
  if ((header.purpose ?? 'text') !== 'text' || header.layout?.layers.every(({ window }) => window === 0) !== true) return [];
  const { compute } = memoryPartsOf(header, { contextSize, sequences: 1 });
  return LARGE_BATCH_SIZES.filter((size) => size <= contextSize).map((size) => ({
    size,
    bytes: compute * (size / BATCH_SIZE - 1),
    mainBytes: (size - BATCH_SIZE) * padded(contextSize) * MASK_BYTES,
  }));
}

/** The memory of a loaded model in bytes, including its process. The ledger replaces it with the engine's own figure after the load. */
export function estimateModelMemory(header: GgufHeader, use: ModelUse): number {
  if (header.purpose === 'speech') return estimateSpeechMemory(header.weightBytes);
  if (header.architecture === ONNX) return estimateOnnxMemory(header, use);
  const { weights, cache, compute } = memoryPartsOf(header, use);
  return weights + cache + compute + use.sequences * checkpointLimitsOf(header, use).bytes + ENGINE_BYTES;
}

/** ONNX Runtime copies the weights while it loads them, and holds the attention scores of all heads. A tokenizer takes up to 1 KiB per token. */
function estimateOnnxMemory({ weightBytes, vocabularySize, attention }: GgufHeader, { contextSize }: ModelUse): number {
  const { heads = 0, width = 0 } = attention ?? {};
  const values = Math.max(contextSize, ONNX_BATCH_TOKENS) * (3 * heads * contextSize + 24 * width);
  return 2 * weightBytes + values * FLOAT_BYTES + vocabularySize * 1024 + ENGINE_BYTES;
}

/** The memory of one worker of transcriptions: the weights, the caches and buffers of five beams, and Node and ffmpeg. */
export function estimateSpeechMemory(weightBytes: number): number {
  return weightBytes + Math.min(Math.ceil(1.5 * weightBytes), 1.5 * 1024 ** 3) + 512 * 1024 ** 2;
}

/** For a header that was stored without a layout and has not been read again yet: a full cache in every layer. */
function uniformLayout({ attention }: SizeFacts): Pick<ModelLayout, 'layers' | 'width' | 'activationValues'> | null {
  if (attention === null) return null;
  const { layers, keyValueHeads, keyLength, valueLength, width } = attention;
  const cachedValues = layers * keyValueHeads * (keyLength + valueLength);
  return { layers: [{ weightBytes: 0, expertBytes: 0, cachedValues, window: 0, stateValues: 0 }], width, activationValues: 16 * width };
}

function padded(tokens: number): number {
  return Math.ceil(tokens / CACHE_PADDING) * CACHE_PADDING;
}
