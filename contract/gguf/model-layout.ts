import { architectureOf, type GgufFrame, MAX_LAYERS } from './gguf-frame.ts';

/**
 * The sizes of a model's layers, read from its header by the rules of llama.cpp (`src/llama-hparams.cpp`, and `load_arch_hparams` in
 * `src/models/`). An architecture that these rules do not know counts with a full cache in every layer.
 */

export interface LayerLayout {
  readonly weightBytes: number;
  /** The part of `weightBytes` that belongs to the experts of a mixture of experts. */
  readonly expertBytes: number;
  /** Keys and values that the layer caches per token; 0 if it has no KV cache of its own. */
  readonly cachedValues: number;
  /** The sliding window in tokens; 0 if the layer attends to the whole context. */
  readonly window: number;
  /** Floats of recurrent state per sequence. */
  readonly stateValues: number;
}

export interface ModelLayout {
  readonly layers: readonly LayerLayout[];
  /** Bytes of the input embeddings, which stay in main memory. */
  readonly inputBytes: number;
  /** Bytes of the output layer. They include a second copy of the input embeddings if the two are tied. */
  readonly outputBytes: number;
  /** The embedding length. */
  readonly width: number;
  /** Floats per token that the widest step of a layer holds at once. */
  readonly activationValues: number;
  /** Whether all attention heads divide into the blocks of 32 values that a quantized KV cache needs. */
  readonly canQuantizeCache: boolean;
  /** The number of final layers that predict further tokens, which the engine skips. Missing if there are none. */
  readonly predictionLayers?: number;
  /** Set if each layer reads token embeddings of its own. */
  readonly hasPerLayerInputs?: true;
}

/** Every `period`-th layer attends to the whole context: the last of each period, or the first. `window` applies if the file has none. */
interface WindowPattern {
  readonly period: number;
  readonly fullFirst?: true;
  readonly window?: number;
}

const WINDOW_PATTERNS: ReadonlyMap<string, WindowPattern> = new Map<string, WindowPattern>([
  ['afmoe', { period: 4 }],
  ['cohere2', { period: 4 }],
  ['cohere2moe', { period: 4, fullFirst: true }],
  ['exaone-moe', { period: 4, window: 128 }],
  ['exaone4', { period: 4 }],
  ['gemma2', { period: 2, window: 4_096 }],
  ['gemma3', { period: 6 }],
  ['gemma3n', { period: 5 }],
  ['gpt-oss', { period: 2 }],
  ['laguna', { period: 4, fullFirst: true }],
  ['lfm2', { period: Infinity }],
  ['llama4', { period: 4, window: 8_192 }],
  ['mellum', { period: 4 }],
  ['muse-glimmer', { period: 4 }],
  ['olmo2', { period: 4 }],
  ['plamo3', { period: 8 }],
  ['smallthinker', { period: 4, fullFirst: true }],
]);

/** Hybrid architectures in which every n-th layer has attention and the others are recurrent. */
const ATTENTION_INTERVALS: ReadonlyMap<string, number> = new Map([
  ['minimax-01', 8],
  ['qwen35', 4],
  ['qwen35moe', 4],
  ['qwen3next', 4],
  ['qwen4exp', 4],
]);

const EXPERT_TENSOR = /\.ffn_(?:up|down|gate|gate_up)_(?:ch)?exps/;
const INPUT_TENSOR = /^(?:token_embd|per_layer_token_embd|position_embd|token_types)\./;
const CACHE_BLOCK = 32;
/** Larger hyperparameters are treated as missing, so that products of them stay finite. */
const MAX_HYPERPARAMETER = 2 ** 32;

/** Reads a hyperparameter of the architecture, for one layer if it is a list. Undefined if it is missing or not a count. */
type ReadHyperparameter = (key: string, layer?: number) => number | undefined;

/** Null if the file gives no usable number of layers or embedding length. */
export function layoutOf(frame: GgufFrame): ModelLayout | null {
  const architecture = architectureOf(frame);
  const read: ReadHyperparameter = (key, layer = 0) => {
    const entry = frame.entries.get(`${architecture}.${key}`);
    const value = Number(typeof entry === 'object' ? entry.values?.[layer] : typeof entry === 'string' ? undefined : entry);
    return Number.isInteger(value) && value >= 0 && value < MAX_HYPERPARAMETER ? value : undefined;
  };
  const count = read('block_count') ?? 0;
  const width = read('embedding_length') ?? 0;
  if (count === 0 || count > MAX_LAYERS || width === 0) return null;

  const weights = weightsOf(frame, count);
  const hasPatternList = typeof frame.entries.get(`${architecture}.attention.sliding_window_pattern`) === 'object';
  // The last layers may predict further tokens, which the engine skips, or use the cache of earlier layers. Encoders cache nothing.
  const predictionLayers = Math.min(count, read('nextn_predict_layers') ?? 0);
  const computed = count - predictionLayers;
  const caching = read('attention.causal') === 0 ? 0 : computed - (read('attention.shared_kv_layers') ?? 0);
  let activationValues = 0;
  let canQuantizeCache = true;

  const layers = weights.layers.map((layerWeights, layer): LayerLayout => {
    const window = windowOf(architecture, read, layer, hasPatternList);
    const head = headOf(read, layer, window > 0);
    const stateValues = layer < computed ? stateOf(architecture, read, layer, head) : 0;
    // A layer of Falcon-H1 has both attention and recurrent state.
    const attends = layer < caching && (stateValues === 0 || architecture === 'falcon-h1');
    const cachedValues = attends ? head.keyValueHeads * (head.keyLength + head.cachedValueLength) + head.indexLength : 0;
    if (cachedValues > 0 && (head.keyLength % CACHE_BLOCK !== 0 || head.cachedValueLength % CACHE_BLOCK !== 0)) canQuantizeCache = false;
    activationValues = Math.max(activationValues, activationsOf(read, layer, head, stateValues > 0));
    return { ...layerWeights, cachedValues, window, stateValues };
  });
  return {
    ...weights,
    layers,
    width,
    activationValues,
    canQuantizeCache,
    ...(predictionLayers > 0 && { predictionLayers }),
    ...((read('embedding_length_per_layer_input') ?? 0) > 0 && { hasPerLayerInputs: true }),
  };
}

function weightsOf(
  { tensors }: GgufFrame,
  count: number,
): Pick<ModelLayout, 'inputBytes' | 'outputBytes'> & { layers: Pick<LayerLayout, 'weightBytes' | 'expertBytes'>[] } {
  const layers = Array.from({ length: count }, () => ({ weightBytes: 0, expertBytes: 0 }));
  let inputBytes = 0;
  let outputBytes = 0;
  const isTied = !tensors.some(({ name }) => name === 'output.weight');
  for (const { name, size } of tensors) {
    const layer = layers[Number(/^blk\.(\d+)\./.exec(name)?.[1])];
    if (layer !== undefined) {
      layer.weightBytes += size;
      if (EXPERT_TENSOR.test(name)) layer.expertBytes += size;
    } else if (INPUT_TENSOR.test(name)) inputBytes += size;
    else outputBytes += size;
    if (isTied && name === 'token_embd.weight') outputBytes += size;
  }
  return { layers, inputBytes, outputBytes };
}

function windowOf(architecture: string, read: ReadHyperparameter, layer: number, hasPatternList: boolean): number {
  const pattern = WINDOW_PATTERNS.get(architecture);
  const window = read('attention.sliding_window') ?? pattern?.window ?? 0;
  const given = read('attention.sliding_window_pattern', layer);
  if (hasPatternList) return given === 1 ? window : 0;
  // Mistral and Phi-3 files name a window that the engine does not use.
  if (pattern === undefined) return 0;
  const period = given ?? pattern.period;
  return period > 0 && layer % period === (pattern.fullFirst ? 0 : period - 1) ? 0 : window;
}

interface Head {
  readonly heads: number;
  readonly keyValueHeads: number;
  readonly keyLength: number;
  /** 0 with multi-head latent attention (MLA), which derives the values from the cached keys. */
  readonly cachedValueLength: number;
  /** The key length of the second cache that sparse attention has. */
  readonly indexLength: number;
}

function headOf(read: ReadHyperparameter, layer: number, isWindowed: boolean): Head {
  const heads = read('attention.head_count', layer) ?? 0;
  const usual = heads === 0 ? 0 : Math.ceil((read('embedding_length') ?? 0) / heads);
  const lengthOf = (key: string): number => (isWindowed ? read(`${key}_swa`) : undefined) ?? read(key) ?? usual;
  const isLatent = (read('attention.key_length_mla') ?? 0) > 0;
  return {
    heads,
    keyValueHeads: read('attention.head_count_kv', layer) ?? heads,
    keyLength: lengthOf('attention.key_length'),
    cachedValueLength: isLatent ? 0 : lengthOf('attention.value_length'),
    indexLength: isLatent ? (read('attention.indexer.key_length') ?? 0) : 0,
  };
}

/** Floats of recurrent state of a layer; 0 if it is not recurrent. */
function stateOf(architecture: string, read: ReadHyperparameter, layer: number, { heads, keyValueHeads, keyLength }: Head): number {
  const readOrZero = (key: string): number => read(key, layer) ?? 0;
  const width = readOrZero('embedding_length');
  if (readOrZero('wkv.head_size') > 0) return width * (readOrZero('wkv.head_size') + (read('token_shift_count') ?? 2));
  if (!isRecurrent(architecture, read, layer, keyValueHeads)) return 0;
  if (readOrZero('shortconv.l_cache') > 0) return width * (readOrZero('shortconv.l_cache') - 1);
  if (architecture === 'minimax-01') return heads * keyLength ** 2;
  const history = Math.max(0, (read('ssm.conv_kernel') ?? 4) - 1);
  if (readOrZero('kda.head_dim') > 0) return heads * readOrZero('kda.head_dim') * (3 * history + readOrZero('kda.head_dim'));
  const inner = readOrZero('ssm.inner_size');
  const state = readOrZero('ssm.state_size');
  return history * (inner + 2 * readOrZero('ssm.group_count') * state) + state * inner;
}

function isRecurrent(architecture: string, read: ReadHyperparameter, layer: number, keyValueHeads: number): boolean {
  const listed = read('attention.recurrent_layers', layer);
  if (listed !== undefined) return listed === 1;
  const interval = read('full_attention_interval') ?? ATTENTION_INTERVALS.get(architecture);
  if (interval !== undefined) return (layer + 1) % interval !== 0;
  // Nemotron-H also has layers that are only a feed-forward network.
  if (architecture.startsWith('nemotron_h') && (read('feed_forward_length', layer) ?? 0) > 0) return false;
  return keyValueHeads === 0 || architecture === 'falcon-h1';
}

/** The factors count the tensors that are alive at once in the engine's graph. */
function activationsOf(read: ReadHyperparameter, layer: number, { heads, keyLength }: Head, isRecurrent: boolean): number {
  const readOrZero = (key: string): number => read(key, layer) ?? 0;
  const width = readOrZero('embedding_length');
  const dense = 3 * readOrZero('feed_forward_length');
  const experts =
    readOrZero('expert_used_count') * (3 * (readOrZero('expert_feed_forward_length') || readOrZero('feed_forward_length')) + width);
  const mixing = isRecurrent ? 8 * readOrZero('ssm.inner_size') : 3 * heads * keyLength;
  return 3 * width + Math.max(dense, experts, mixing);
}
