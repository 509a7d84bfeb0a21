import { z } from 'zod';

import { type ByteFile, readRange, sliceFile } from '#contract/gguf/gguf-writer.ts';
import { parseJson } from '#contract/json-value.ts';
import { mapBounded } from '#runtime/map-bounded.ts';

import { headerOf } from './safetensors-pull.ts';

const SAMPLE_VALUES = 4;
const MAX_TENSORS = 32;
const MAX_ROW_LENGTH = 65_536;
const PARALLEL_READS = 4;

const Tensor = z.object({
  dtype: z.enum(['F32', 'F16', 'BF16']),
  shape: z.array(z.int().min(1).max(MAX_ROW_LENGTH)).min(1).max(2),
  data_offsets: z.tuple([z.int().min(0), z.int()]),
});
type Tensor = z.infer<typeof Tensor>;
const Header = z.record(z.string(), Tensor.nullable().catch(null)).catch({});

/**
 * Whether an ONNX graph has the weights of a safetensors file as 32-bit values. A repository's graph may be quantized, or still be that of
 * the base model that was fine-tuned. It compares the first values of each tensor of the last layer and of the classifier.
 */
export async function hasWeightsOf(graph: ByteFile, safetensors: ByteFile): Promise<boolean> {
  const start = Buffer.from(await headerOf(safetensors));
  const dataOffset = start.length < 8 ? Infinity : 8 + Number(start.readBigUInt64LE());
  if (dataOffset > start.length) return false;
  const tensors = lastTensors(Header.parse(parseJson(start.toString('utf8', 8, dataOffset))));
  if (tensors.length === 0) return false;
  const data = sliceFile(safetensors, dataOffset, safetensors.size - dataOffset);
  let missing = await mapBounded(tensors, PARALLEL_READS, (tensor) => samplesOf(tensor, data));
  let bytes = Buffer.alloc(0);
  for await (const piece of graph.read(0, graph.size)) {
    bytes = Buffer.concat([bytes.subarray(-SAMPLE_VALUES * Float32Array.BYTES_PER_ELEMENT), piece]);
    missing = missing.filter((samples) => !samples.some((sample) => bytes.includes(sample)));
  }
  return missing.length === 0;
}

function lastTensors(header: z.infer<typeof Header>): Tensor[] {
  const layerOf = (name: string): number => Number(/\.(\d+)\..*(?:weight|bias)$/.exec(name.slice(0, 200))?.[1] ?? -1);
  const last = Object.keys(header).reduce((highest, name) => Math.max(highest, layerOf(name)), 0);
  const chosen = Object.entries(header).filter(([name]) => layerOf(name) === last || name.startsWith('classifier.'));
  return chosen.flatMap(([, tensor]) => tensor ?? []).slice(0, MAX_TENSORS);
}

/** The start of the first row, and of the first column, because exporters transpose most matrices. */
async function samplesOf({ dtype, shape, data_offsets: [offset] }: Tensor, data: ByteFile): Promise<Buffer[]> {
  const [rows = 1, columns = 1] = shape;
  const valueBytes = dtype === 'F32' ? 4 : 2;
  const end = offset + Math.min(rows, SAMPLE_VALUES) * columns * valueBytes;
  if (end > data.size) return [];
  const values = floatsOf(dtype, new Uint8Array(await readRange(data, offset, end)).buffer);
  const samples = [values.slice(0, SAMPLE_VALUES)];
  if (rows > 1) samples.push(values.filter((_, index) => index % columns === 0));
  return samples.map(({ buffer }) => Buffer.from(buffer));
}

function floatsOf(type: Tensor['dtype'], bytes: ArrayBuffer): Float32Array {
  if (type === 'F16') return Float32Array.from(new Float16Array(bytes));
  return new Float32Array(type === 'F32' ? bytes : Uint32Array.from(new Uint16Array(bytes), (bits) => bits << 16).buffer);
}
