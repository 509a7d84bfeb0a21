import { BadGguf, GgufBytes } from './gguf-bytes.ts';
import { GGUF_LIMITS, GGUF_TYPE, type GgufValue, readGgufValue } from './gguf-frame.ts';
import { type ByteFile, bytesFile, encodeEntry, ggufParts, type MetadataValue } from './gguf-writer.ts';
import { RANGE_BYTES, type RangeTable, type Span } from './range-table.ts';
import type { LayerRange } from './split-architectures.ts';

/**
 * A slice is a valid GGUF file with a range of a model's layers, numbered from 0: a new header, followed by byte ranges of the model. The
 * last slice also has the tokenizer, the token embeddings and the output layer. The others have a vocabulary of one token instead.
 */

/** Changes whenever the same table and layers give another file, so that agents do not use slices that an older plan made. */
export const SLICE_FORMAT = 1;

/** Bytes of the model file. */
export interface HashedRange {
  readonly offset: number;
  readonly size: number;
  readonly sha256: string;
}

/** A `ByteFile` is generated. */
export type SlicePart = ByteFile | HashedRange;

export interface SlicePlan {
  /** The slice's content, in order. */
  readonly parts: readonly SlicePart[];
  readonly size: number;
  /** The number of layers that the whole model computes. */
  readonly modelLayers: number;
}

const VOCABULARY_TENSOR = /^(?:token_embd|output)\.(?:weight|bias)$/;
const F32 = 0;
const FLOAT_BYTES = 4;
/** DeepSeek's values of `expert_gating_func`. */
const GATING = { softmax: 1, sigmoid: 2 } as const;

/** A hyperparameter. `elementsAt` is the position of a list's first element in `bytes`. */
interface Entry {
  readonly bytes: Uint8Array;
  readonly value: GgufValue;
  readonly elementsAt: number;
}

/** The architecture's hyperparameter of this name, if it is a number. */
type Read = (name: string) => number | undefined;

/**
 * Plans the file of a slice. Whether the model may be cut there is for `allowsSlice` to say.
 *
 * @throws BadGguf if the model does not have these layers
 */
export function planSlice(table: RangeTable, layers: LayerRange): SlicePlan {
  const { architecture, alignment } = table;
  const entries = new Map(Object.entries(table.hyperparameters).map(([key, hex]) => [key, entryOf(hex)]));
  const read: Read = (name) => {
    const value = entries.get(`${architecture}.${name}`)?.value;
    return typeof value === 'number' ? value : undefined;
  };
  const blocks = read('block_count') ?? 0;
  const modelLayers = blocks - (read('nextn_predict_layers') ?? 0);
  if (layers.from < 0 || layers.from >= layers.to || layers.to > modelLayers)
    throw new BadGguf(
      `metadata.${architecture}.block_count`,
      `it has ${modelLayers} layers, and not those from ${layers.from} to ${layers.to - 1}`,
    );
  const isLast = layers.to === modelLayers;

  const metadata = new Map<string, ByteFile>();
  for (const [key, entry] of entries) {
    const length = typeof entry.value === 'object' && entry.value.of !== GGUF_TYPE.string ? entry.value.length : undefined;
    // The sections of the rotary encoding are four numbers, which a model of four layers could be taken for.
    const isPerLayer = (length === blocks || length === modelLayers) && !key.endsWith('_sections');
    metadata.set(key, bytesFile(isPerLayer ? cutList(entry, length, layers) : entry.bytes));
  }
  const set = (key: string, value: MetadataValue): void => void metadata.set(key, encodeEntry(key, value));
  metadata.delete(`${architecture}.nextn_predict_layers`);
  const changes = { ...layerCounts(read, layers), ...inferredValues(table, read, modelLayers), ...(!isLast && { vocab_size: 1 }) };
  for (const [name, u32] of Object.entries(changes)) set(`${architecture}.${name}`, { u32 });
  if (!isLast) set('tokenizer.ggml.model', 'no_vocab');

  const parts = ggufParts<ByteFile | Span>({
    metadata: [...metadata.values(), ...(isLast ? table.entries : [])],
    tensors: tensorsOf(table, layers, isLast),
    alignment,
  })
    .filter(({ size }) => size > 0)
    .flatMap((part): SlicePart[] => ('hashes' in part ? rangesOf(part) : [part]));
  return { parts, size: parts.reduce((sum, { size }) => sum + size, 0), modelLayers };
}

function layerCounts(read: Read, { from, to }: LayerRange): Record<string, number> {
  const dense = read('leading_dense_block_count');
  return {
    block_count: to - from,
    // Qwen3-VL adds image features in its first layers. A slice has no images, and the engine aborts if its last layer is one of those.
    ...(read('n_deepstack_layers') !== undefined && { n_deepstack_layers: 0 }),
    ...(dense !== undefined && { leading_dense_block_count: Math.max(0, Math.min(dense, to) - from) }),
  };
}

/** What the engine infers from the whole model's number of layers and tokens (`src/models/deepseek2.cpp`), which a slice must state. */
function inferredValues({ architecture, vocabularySize }: RangeTable, read: Read, layers: number): Record<string, number> {
  if (architecture !== 'deepseek2' && architecture !== 'mistral4') return {};
  const isLite = layers === 26 || layers === 27 || (layers === 48 && vocabularySize === 128_256);
  const isGlm = (layers === 47 || layers === 48) && vocabularySize === 154_880;
  return {
    ...(isLite && { 'attention.q_lora_rank': 0 }),
    expert_gating_func: read('expert_gating_func') || (isGlm ? GATING.sigmoid : GATING.softmax),
  };
}

function tensorsOf({ tensors }: RangeTable, { from, to }: LayerRange, isLast: boolean) {
  return tensors.flatMap(
    ({ name, dimensions, type, ...data }): { name: string; dimensions: number[]; type: number; data: ByteFile | Span }[] => {
      const [, number, rest] = /^blk\.(\d+)\.(.*)$/.exec(name) ?? [];
      const layer = Number(number);
      if (number !== undefined) return layer >= from && layer < to ? [{ name: `blk.${layer - from}.${rest}`, dimensions, type, data }] : [];
      if (isLast || !VOCABULARY_TENSOR.test(name)) return [{ name, dimensions, type, data }];
      const oneToken = [...dimensions.slice(0, -1), 1];
      return [{ name, dimensions: oneToken, type: F32, data: bytesFile(new Uint8Array((oneToken[0] ?? 1) * FLOAT_BYTES)) }];
    },
  );
}

function rangesOf({ offset, size, hashes }: Span): HashedRange[] {
  return hashes.map((sha256, i) => ({ offset: offset + i * RANGE_BYTES, size: Math.min(RANGE_BYTES, size - i * RANGE_BYTES), sha256 }));
}

function entryOf(hex: string): Entry {
  const bytes = Uint8Array.from(hex.match(/../g) ?? [], (digits) => Number.parseInt(digits, 16));
  const read = (into: Uint8Array, position: number): number => {
    into.set(bytes.subarray(position, position + into.length));
    return into.length;
  };
  const reader = new GgufBytes({ size: bytes.length, read }, bytes.length);
  const key = reader.string(GGUF_LIMITS.key, 'a key');
  const type = reader.u32();
  // A list begins with the type of its elements (4 bytes) and its length (8 bytes).
  const elementsAt = reader.position + 12;
  return { bytes, elementsAt, value: readGgufValue(reader, type, key) };
}

function cutList({ bytes, elementsAt }: Entry, length: number, { from, to }: LayerRange): Uint8Array {
  const width = (bytes.length - elementsAt) / length;
  const cut = new Uint8Array(elementsAt + (to - from) * width);
  cut.set(bytes.subarray(0, elementsAt));
  new DataView(cut.buffer).setBigUint64(elementsAt - 8, BigInt(to - from), true);
  cut.set(bytes.subarray(elementsAt + from * width, elementsAt + to * width), elementsAt);
  return cut;
}
