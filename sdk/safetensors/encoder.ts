import type { ByteSource } from '#contract/gguf/gguf-bytes.ts';
import { ENCODER_KEYS } from '#contract/gguf/gguf-encoder.ts';
import { architectureOf, readGgufFrame, textOf } from '#contract/gguf/gguf-frame.ts';
import { purposeOf } from '#contract/gguf/gguf-purpose.ts';
import { type GgufTokens, readGgufTokens } from '#contract/gguf/gguf-tokens.ts';
import {
  type ByteFile,
  encodeEntry,
  type MetadataValue,
  readRange,
  sliceFile,
  type TensorToWrite,
  writeGguf,
} from '#contract/gguf/gguf-writer.ts';

import { POOLING, readEncoderConfig } from './encoder-config.ts';
import { damaged } from './model-folder.ts';
import { finiteValues, widen } from './tensor-data.ts';
import { GGML_TYPE } from './tensor-map.ts';
import { type FloatType, readTensors } from './weight-files.ts';

/**
 * Adds what llama.cpp's converter leaves out of embedding models and cross-encoders, so that they compute what Sentence Transformers does.
 */

/** Several times the header of the largest vocabulary. */
const HEADER_BYTES = 64 * 1024 ** 2;
const ROWS_AT_ONCE = 512;
const NO_TOKEN = 0xffff_ffff;
const UNUSED_TOKEN = 5;
/** The misspelling is llama.cpp's. */
const SEPARATOR = 'tokenizer.ggml.seperator_token_id';

/** The content of a GGUF file, by key and by name. */
interface GgufContent {
  readonly metadata: Map<string, ByteFile>;
  readonly tensors: Map<string, TensorToWrite>;
}

/**
 * Refuses an embedding model or a classifier whose results would be wrong. It reads only the folder's JSON files, and accepts other models.
 *
 * @throws GridError BAD_MODEL that names the file and the cause
 */
export async function checkEncoder(folder: string): Promise<void> {
  await readEncoderConfig(folder);
}

/**
 * Gives an embedding model its pooling, normalization and length, and a BERT cross-encoder its pooler and second token type. Other models
 * are returned unchanged. The result reads from `converted` and from the folder whenever it is read.
 *
 * @param converted the unquantized output of llama.cpp's converter for `folder`
 * @throws GridError BAD_MODEL
 */
export async function completeEncoder(converted: ByteFile, folder: string): Promise<ByteFile> {
  const config = await readEncoderConfig(folder);
  const header = await headerOf(converted);
  const frame = readGgufFrame(header);
  const purpose = purposeOf(frame);
  if (purpose === 'text' && config.pooling === null) return converted;
  // A reranker with a template is a causal model, for which the converter is complete.
  if (frame.entries.has('tokenizer.chat_template.rerank')) return converted;

  const content: GgufContent = {
    metadata: new Map(Array.from(frame.entryRanges, ([key, { start, end }]) => [key, sliceFile(converted, start, end - start)])),
    tensors: new Map(
      frame.tensors.map((one) => [one.name, { ...one, data: sliceFile(converted, frame.dataOffset + one.offset, one.size) }]),
    ),
  };
  const architecture = architectureOf(frame);
  const trained = frame.entries.get(`${architecture}.context_length`);
  if (typeof trained === 'number' && config.maxLength !== null && config.maxLength < trained)
    shorten(content, architecture, config.maxLength);
  if (purpose !== 'scores') {
    // Sentence Transformers gives a model without modules mean pooling.
    set(content, `${architecture}.pooling_type`, { u32: config.pooling ?? POOLING.mean });
    set(content, ENCODER_KEYS.normalize, config.normalize);
    set(content, ENCODER_KEYS.trim, true);
    set(content, ENCODER_KEYS.lowercase, config.lowercase);
  } else if (architecture === 'bert') {
    if (!content.tensors.has('cls.weight')) await addPooler(content, folder);
    const separator = frame.entries.get(SEPARATOR);
    // Only WordPiece tokenizers give the second text another token type.
    if (textOf(frame, 'tokenizer.ggml.model') === 'bert' && typeof separator === 'number')
      await addSecondSegment(content, readGgufTokens(header), separator);
  }
  return writeGguf({ metadata: [...content.metadata.values()], tensors: [...content.tensors.values()], alignment: frame.alignment });
}

async function headerOf(file: ByteFile): Promise<ByteSource> {
  const start = Buffer.from((await readRange(file, 0, Math.min(file.size, HEADER_BYTES))).buffer);
  return { size: file.size, read: (into, position) => start.copy(into, 0, Math.min(position, start.length)) };
}

function set({ metadata }: GgufContent, key: string, value: MetadataValue): void {
  metadata.set(key, encodeEntry(key, value));
}

/** The engine requires one row of the position table for each token of the context. */
function shorten(content: GgufContent, architecture: string, length: number): void {
  set(content, `${architecture}.context_length`, { u32: length });
  const positions = content.tensors.get('position_embd.weight');
  if (positions === undefined) return;
  const [width = 0, rows = 1] = positions.dimensions;
  const data = sliceFile(positions.data, 0, (positions.data.size / rows) * length);
  content.tensors.set(positions.name, { ...positions, dimensions: [width, length], data });
}

/**
 * BERT's classifier reads tanh(pooler(first token)). The engine computes that with the tensors `cls`, but the converter drops the pooler.
 */
async function addPooler({ tensors }: GgufContent, folder: string): Promise<void> {
  const stored = await readTensors(folder, (name) => name.includes('pooler.dense.'));
  for (const part of ['weight', 'bias']) {
    const found = stored.get(`bert.pooler.dense.${part}`) ?? stored.get(`pooler.dense.${part}`);
    if (found === undefined) throw damaged('model.safetensors', `the classifier's tensor bert.pooler.dense.${part} is missing`);
    const name = `cls.${part}`;
    tensors.set(name, { name, dimensions: found.shape.toReversed(), type: GGML_TYPE.F32, data: widen(finiteValues(found), found.type) });
  }
}

/**
 * The engine gives all tokens the first token type. For the second text of a pair, this appends a copy of the vocabulary whose embeddings
 * include the difference to the second type. See `EncoderSettings.secondSegment`.
 */
async function addSecondSegment(content: GgufContent, { pieces, types }: GgufTokens, separator: number): Promise<void> {
  const words = content.tensors.get('token_embd.weight');
  const tokenTypes = content.tensors.get('token_types.weight');
  if (words === undefined || tokenTypes === undefined || (tokenTypes.dimensions[1] ?? 1) < 2) return;
  const [width = 0, count = 0] = words.dimensions;
  const first = await readRows(tokenTypes, 0, 1);
  const second = await readRows(tokenTypes, 1, 2);
  const difference = second.map((value, i) => value - (first[i] ?? 0));
  const rowBytes = width * Float32Array.BYTES_PER_ELEMENT;
  const data: ByteFile = {
    size: 2 * count * rowBytes,
    async *read(start, end) {
      for (let row = Math.floor(start / rowBytes); row * rowBytes < end;) {
        const from = row % count;
        const values = await readRows(words, from, Math.min(from + ROWS_AT_ONCE, count));
        if (row >= count) for (let i = 0; i < values.length; i++) values[i] = (values[i] ?? 0) + (difference[i % width] ?? 0);
        yield new Uint8Array(values.buffer).subarray(Math.max(0, start - row * rowBytes), end - row * rowBytes);
        row += values.length / width;
      }
    },
  };
  content.tensors.set(words.name, { ...words, dimensions: [width, 2 * count], type: GGML_TYPE.F32, data });
  // The engine requires distinct pieces. WordPiece splits text at spaces, so it never finds these.
  set(content, 'tokenizer.ggml.tokens', [...pieces, ...pieces.map((_, token) => `[B ${token}]`)]);
  set(content, 'tokenizer.ggml.token_type', Int32Array.from([...types, ...types.map(() => UNUSED_TOKEN)]));
  set(content, ENCODER_KEYS.secondSegment, { u32: count });
  // An engine that ignores the second segment would return wrong scores. Without a separator and an end token it refuses the file.
  set(content, ENCODER_KEYS.separator, { u32: separator });
  set(content, SEPARATOR, { u32: NO_TOKEN });
  content.metadata.delete('tokenizer.ggml.eos_token_id');
}

/** The rows of a matrix from `start` up to `end`, which is excluded. */
async function readRows({ name, dimensions, type, data }: TensorToWrite, start: number, end: number): Promise<Float32Array<ArrayBuffer>> {
  const stored = (Object.keys(GGML_TYPE) as FloatType[]).find((key) => GGML_TYPE[key] === type);
  if (stored === undefined) throw new Error(`the tensor ${name} is already quantized`);
  const rowBytes = data.size / (dimensions[1] ?? 1);
  const rows = widen(sliceFile(data, start * rowBytes, (end - start) * rowBytes), stored);
  return new Float32Array((await readRange(rows, 0, rows.size)).buffer);
}
