import { openSync, readSync } from 'node:fs';

import { architectureOf } from '#contract/gguf/gguf-frame.ts';
import { splitRuleOf } from '#contract/gguf/split-architectures.ts';

import { readModelFrame } from '../../gguf-header.ts';
import { koffi, type Libllama, type Pointer, TO_FLOAT } from './libllama.ts';

/**
 * Returns a function that turns tokens into the input rows of the first stage, exactly as the first nodes of the engine's graph would. It
 * reads the head's file, which stays open.
 *
 * @throws Error if the file has no token embeddings that can be read
 */
export function openTokenEmbeddings(lib: Libllama, path: string): (tokens: readonly number[]) => Float32Array {
  const frame = readModelFrame(path);
  const table = frame.tensors.find(({ name }) => name === 'token_embd.weight');
  const [width, count] = table?.dimensions ?? [];
  if (table === undefined || width === undefined || count === undefined) throw new Error('the model has no token embeddings');
  const traits = koffi.decode(lib.typeTraits(table.type), 'ggml_type_traits') as { type_name: string; to_float: Pointer | null };
  if (traits.to_float === null && traits.type_name !== 'f32')
    throw new Error(`token embeddings of type ${traits.type_name} cannot be read`);
  const scale = splitRuleOf(architectureOf(frame))?.scalesEmbeddings === true ? Math.fround(Math.sqrt(width)) : 1;
  const stored = new Uint8Array(table.size / count);
  const descriptor = openSync(path, 'r');

  return (tokens) => {
    const rows = new Float32Array(tokens.length * width);
    for (const [index, token] of tokens.entries()) {
      const read =
        token < count ? readSync(descriptor, stored, 0, stored.length, frame.dataOffset + table.offset + token * stored.length) : 0;
      if (read !== stored.length) throw new Error(`the embedding of token ${token} cannot be read`);
      const row = rows.subarray(index * width, (index + 1) * width);
      if (traits.to_float === null) row.set(new Float32Array(stored.buffer));
      else koffi.call(traits.to_float, TO_FLOAT, stored, row, width);
    }
    return scale === 1 ? rows : rows.map((value) => value * scale);
  };
}
