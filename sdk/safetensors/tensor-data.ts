import { type ByteFile, bytesFile, readRange } from '#contract/gguf/gguf-writer.ts';

import { damaged } from './model-folder.ts';
import { type FloatType, type StoredTensor, VALUE_BYTES } from './weight-files.ts';

/** Transforms tensors while they are read, one block at a time. Like the engine, this assumes a little-endian machine. */

const BLOCK_BYTES = 1024 ** 2;
/** The exponent bits in a value's most significant 16 bits. All are set for infinity and NaN. */
const EXPONENT: Readonly<Record<FloatType, number>> = { F32: 0x7f80, F16: 0x7c00, BF16: 0x7f80 };

/** A tensor's values. Reading them throws GridError BAD_MODEL at an infinity or a NaN, which the engine would refuse to load. */
export function finiteValues({ name, file, type, data }: StoredTensor): ByteFile {
  const [exponent, step] = [EXPONENT[type], VALUE_BYTES[type] / 2];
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
      const halves = new Uint16Array((await readRange(data, 0, data.size)).buffer);
      const values = type === 'BF16' ? Uint32Array.from(halves, (bits) => bits << 16) : Float32Array.from(halves, fromHalf);
      yield* bytesFile(new Uint8Array(values.buffer)).read(start, end);
    },
  };
}

function fromHalf(bits: number): number {
  const [exponent, fraction] = [(bits >> 10) & 0x1f, bits & 0x3ff];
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
