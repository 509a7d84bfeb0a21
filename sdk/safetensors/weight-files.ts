import { readdir } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { type ByteFile, readRange, sliceFile } from '#contract/gguf/gguf-writer.ts';
import { isWeightFile, SINGLE_FILE, WEIGHT_INDEX as INDEX } from '#contract/inference/safetensors-folder.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { refuseLfsPointer } from '#runtime/files/lfs-pointer.ts';

import { checked, damaged, parseJson, readJson, sizeOf, unsupported } from './model-folder.ts';

/** Reads the headers of safetensors files (https://github.com/huggingface/safetensors#format). */

export const VALUE_BYTES = { F32: 4, F16: 2, BF16: 2 } as const;
export type FloatType = keyof typeof VALUE_BYTES;

export interface StoredTensor {
  readonly name: string;
  /** The name of the file that holds it. */
  readonly file: string;
  readonly type: FloatType;
  /** In PyTorch's order: the row length last. */
  readonly shape: readonly number[];
  readonly data: ByteFile;
}

type TensorFilter = (name: string, type: string) => boolean;

/** An entry takes about 130 bytes, and the largest supported model has 1,200 tensors. */
const MAX_HEADER_BYTES = 8 * 1024 ** 2;

const Count = z.number().int().nonnegative();
const Index = z.object({ weight_map: z.record(z.string(), z.string().regex(/^[^/\\\0]+$/, 'must be the name of a file in this folder')) });
const Entry = z.object({ dtype: z.string(), shape: z.array(Count), data_offsets: z.tuple([Count, Count]) });
const Header = z.object({ __metadata__: z.unknown().optional() }).catchall(Entry);

/** The wanted tensors of a folder by name, from one file or from shards. Others may have any type. @throws GridError BAD_MODEL */
export async function readTensors(folder: string, isWanted: TensorFilter = () => true): Promise<Map<string, StoredTensor>> {
  const tensors = new Map<string, StoredTensor>();
  for (const file of await weightFiles(folder)) {
    for (const tensor of await readWeightFile(folder, file, isWanted)) {
      const other = tensors.get(tensor.name);
      if (other !== undefined) throw damaged(file, `the tensor ${tensor.name} is also in ${other.file}`);
      tensors.set(tensor.name, tensor);
    }
  }
  return tensors;
}

async function weightFiles(folder: string): Promise<string[]> {
  if ((await sizeOf(folder, SINGLE_FILE)) !== null) return [SINGLE_FILE];
  const index = await readJson(folder, INDEX, Index);
  if (index !== null) return [...new Set(Object.values(index.weight_map))];
  const files = (await readdir(folder)).filter(isWeightFile).sort();
  if (files.length === 0) throw unsupported(SINGLE_FILE, `the folder has neither this file nor ${INDEX}; .bin and .pth files are not read`);
  return files;
}

async function readWeightFile(folder: string, name: string, isWanted: TensorFilter): Promise<StoredTensor[]> {
  const size = await sizeOf(folder, name);
  if (size === null) throw damaged(name, `the file is missing, although ${INDEX} lists it`);
  const file = diskFile(path.join(folder, name), size);
  const start = await readRange(file, 0, Math.min(size, 32));
  refuseLfsPointer(start, name);
  if (size < 8) throw damaged(name, `the file is truncated: it has ${size} bytes`);
  const headerBytes = Number(new DataView(start.buffer).getBigUint64(0, true));
  if (headerBytes > MAX_HEADER_BYTES) throw damaged(name, 'it is not a safetensors file');
  const dataOffset = 8 + headerBytes;
  if (dataOffset > size) throw damaged(name, `the file is truncated: it ends within its header, at byte ${size}`);
  const text = new TextDecoder().decode(await readRange(file, 8, dataOffset));
  const { __metadata__: _, ...entries } = checked(name, Header, parseJson(name, text));
  const inOrder = Object.entries(entries).sort(([, a], [, b]) => a.data_offsets[0] - b.data_offsets[0]);
  let position = 0;
  const tensors = inOrder.flatMap(([tensor, { dtype, shape, data_offsets: offsets }]): StoredTensor | [] => {
    if (!isWanted(tensor, dtype)) {
      position = offsets[1];
      return [];
    }
    if (!Object.hasOwn(VALUE_BYTES, dtype)) {
      throw unsupported(name, `the tensor ${tensor} has the type ${dtype}; only unquantized weights (F32, F16, BF16) can be converted`);
    }
    const type = dtype as FloatType;
    const bytes = shape.reduce((product, length) => product * length, VALUE_BYTES[type]);
    if (offsets[0] !== position || offsets[1] !== position + bytes) {
      throw damaged(name, `the tensor ${tensor} is at bytes ${offsets.join(' to ')}, expected at ${position} to ${position + bytes}`);
    }
    position += bytes;
    return { name: tensor, file: name, type, shape, data: sliceFile(file, dataOffset + offsets[0], bytes) };
  });
  const expected = dataOffset + position;
  if (size !== expected)
    throw damaged(name, `the file is ${size < expected ? 'truncated' : 'too long'}: it has ${size} of ${expected} bytes`);
  return tensors;
}
