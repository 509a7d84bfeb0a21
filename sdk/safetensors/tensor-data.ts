import { type ByteFile, bytesFile, readRange } from '#contract/gguf/gguf-writer.ts';

import { damaged } from './model-folder.ts';
import { type FloatType, type StoredTensor, VALUE_BYTES } from './weight-files.ts';

/** Transforms tensors while they are read, one block at a time. Like the engine, this assumes a little-endian machine. */

const BLOCK_BYTES = 1024 ** 2;
/** The exponent bits in a value's most significant 16 bits. All are set for infinity and NaN. */
const EXPONENT: Readonly<Record<FloatType, number>> = { F32: 0x7f80, F16: 0x7c00, BF16: 0x7f80 };

/** A tensor's values. Reading them throws GridError BAD_MODEL at an infinity or a NaN, which the engine would refuse to load. */
export function finiteValues({ name, file, type, data }: StoredTensor): ByteFile {
  const exponent = EXPONENT[type];
  const step = VALUE_BYTES[type] / 2;
  return mapBlocks(data, BLOCK_BYTES, (block) => {
    const halves = new Uint16Array(block.buffer);
    for (let i = step - 1; i < halves.length; i += step) {
      if (((halves[i] ?? 0) & exponent) === exponent) throw damaged(file, `the tensor ${name} contains NaN or infinity`);
    }
    return block;
  });
}

/**
 * Transformers rotates row `i` of a head together with row `i + headSize / 2`. The engine's Llama rotates adjacent rows, so the two
 * halves of each head are interleaved.
 */
export function interleaveHeads(data: ByteFile, heads: number, headSize: number): ByteFile {
  const rowBytes = data.size / heads / headSize;
  return mapBlocks(data, rowBytes * headSize, (head) => {
    const interleaved = new Uint8Array(head.length);
    for (let row = 0; row < headSize; row++) {
      const from = (row >> 1) + (row & 1) * (headSize / 2);
      interleaved.set(head.subarray(from * rowBytes, (from + 1) * rowBytes), row * rowBytes);
    }
    return interleaved;
  });
}

/** A short vector as F32, the only type that the engine accepts for norms and biases. */
export function widen(data: ByteFile, type: FloatType): ByteFile {
  if (type === 'F32') return data;
  return {
    size: 2 * data.size,
    async *read(start, end) {
      const values = floatsOf((await readRange(data, 0, data.size)).buffer, type);
      yield* bytesFile(new Uint8Array(values.buffer)).read(start, end);
    },
  };
}

export type ValueType = 'F32' | 'F16' | 'Q8_0';

/** Q8_0 stores this many values as a scale in F16 and one signed byte each. */
const GROUP_VALUES = 32;
const GROUP_BYTES: Readonly<Record<ValueType, number>> = { F32: 4 * GROUP_VALUES, F16: 2 * GROUP_VALUES, Q8_0: 2 + GROUP_VALUES };
const BLOCK_GROUPS = 8_192;
/** From this magnitude on, a value rounds to infinity in F16. */
const F16_OVERFLOW = 65_520;

/** A tensor in another type. The number of its values is a multiple of 32. Reading it throws as `finiteValues`, and beyond the range of F16. */
export function convertValues(tensor: StoredTensor, to: ValueType): ByteFile {
  const source = finiteValues(tensor);
  if (tensor.type === to) return source;
  const fromBytes = GROUP_VALUES * VALUE_BYTES[tensor.type];
  const toBytes = GROUP_BYTES[to];
  const groups = source.size / fromBytes;
  const half = (value: number): number => {
    if (Math.abs(value) < F16_OVERFLOW) return toHalf(value);
    throw damaged(tensor.file, `the tensor ${tensor.name} has a value that is too large for F16`);
  };
  return {
    size: groups * toBytes,
    async *read(start, end) {
      for (let group = Math.floor(start / toBytes); group * toBytes < end; group += BLOCK_GROUPS) {
        const last = Math.min(group + BLOCK_GROUPS, Math.ceil(end / toBytes));
        const values = floatsOf((await readRange(source, group * fromBytes, last * fromBytes)).buffer, tensor.type);
        const converted =
          to === 'F32'
            ? values
            : to === 'F16'
              ? new Uint16Array(values.length).map((_, i) => half(values[i] ?? 0))
              : quantized(values, half);
        yield new Uint8Array(converted.buffer).subarray(Math.max(0, start - group * toBytes), end - group * toBytes);
      }
    },
  };
}

function floatsOf(bytes: ArrayBuffer, type: FloatType): Float32Array<ArrayBuffer> {
  if (type === 'F32') return new Float32Array(bytes);
  const halves = new Uint16Array(bytes);
  return type === 'BF16'
    ? new Float32Array(new Uint32Array(halves).map((bits) => bits << 16).buffer)
    : new Float32Array(halves).map(fromHalf);
}

function quantized(values: Float32Array, half: (value: number) => number): Int8Array<ArrayBuffer> {
  const bytes = new Int8Array((values.length / GROUP_VALUES) * GROUP_BYTES.Q8_0);
  const view = new DataView(bytes.buffer);
  for (let from = 0, to = 0; from < values.length; from += GROUP_VALUES, to += GROUP_BYTES.Q8_0) {
    let largest = 0;
    for (let i = 0; i < GROUP_VALUES; i++) largest = Math.max(largest, Math.abs(values[from + i] ?? 0));
    view.setUint16(to, half(largest / 127), true);
    for (let i = 0; i < GROUP_VALUES; i++) bytes[to + 2 + i] = Math.round(((values[from + i] ?? 0) * 127) / (largest || 1));
  }
  return bytes;
}

/** Rounds to the nearest value of F16, and a tie to the even one. */
function toHalf(value: number): number {
  const magnitude = Math.abs(value);
  const exponent = Math.max(-14, 31 - Math.clz32(magnitude * 2 ** 14) - 14);
  // Adding 2^52 leaves no bits for a fraction, so the processor rounds.
  const steps = magnitude * ((1 << (15 - exponent)) / 32) + 2 ** 52 - 2 ** 52;
  return (value < 0 ? 0x8000 : 0) | (((exponent + 14) << 10) + steps);
}

function fromHalf(bits: number): number {
  const exponent = (bits >> 10) & 0x1f;
  const fraction = bits & 0x3ff;
  const magnitude = exponent === 0 ? fraction * 2 ** -24 : (0x400 + fraction) * 2 ** (exponent - 25);
  return bits & 0x8000 ? -magnitude : magnitude;
}

/** Replaces each block by another of the same size. The last block may be shorter. */
function mapBlocks(data: ByteFile, blockBytes: number, map: (block: Uint8Array<ArrayBuffer>) => Uint8Array): ByteFile {
  return {
    size: data.size,
    async *read(start, end) {
      let at = start - (start % blockBytes);
      const stop = Math.min(Math.ceil(end / blockBytes) * blockBytes, data.size);
      let block = new Uint8Array(Math.min(blockBytes, stop - at));
      let filled = 0;
      for await (let chunk of data.read(at, stop)) {
        while (chunk.length > 0) {
          const count = Math.min(chunk.length, block.length - filled);
          block.set(chunk.subarray(0, count), filled);
          chunk = chunk.subarray(count);
          if ((filled += count) < block.length) continue;
          yield map(block).subarray(Math.max(start - at, 0), end - at);
          at += block.length;
          block = new Uint8Array(Math.min(blockBytes, stop - at));
          filled = 0;
        }
      }
    },
  };
}
