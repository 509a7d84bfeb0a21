import { BadGguf } from '#contract/gguf/gguf-bytes.ts';
import { architectureOf, type GgufFrame, readGgufFrame } from '#contract/gguf/gguf-frame.ts';
import { type ByteFile, readRange } from '#contract/gguf/gguf-writer.ts';
import { MAX_HYPERPARAMETER_BYTES, MAX_RANGE_TABLE_BYTES, RANGE_BYTES, type RangeTable, type Span } from '#contract/gguf/range-table.ts';
import { StreamHash } from '#runtime/objects/stream-hash.ts';
import { GridError } from '#runtime/errors.ts';
import type { ObjectRef, Objects } from '#runtime/objects/objects.ts';

import { readHeader } from './check-model.ts';
import { objectFile } from './inspect-object.ts';

/**
 * Reads a stored model once, and stores its range table: the positions and hashes of its metadata and tensors, with which an agent
 * downloads and verifies only some layers. The same model always gives the same object.
 *
 * @throws GridError BAD_MODEL if it is not a sound GGUF file, OBJECT_MISSING if it is not in the store or damaged there
 */
export async function storeRangeTable(objects: Objects, model: ObjectRef, signal?: AbortSignal): Promise<ObjectRef> {
  const bytes = Buffer.from(JSON.stringify(await rangeTableOf(objectFile(objects, model), signal)));
  if (bytes.length > MAX_RANGE_TABLE_BYTES) throw new GridError('BAD_MODEL', 'The model cannot be split: its header is too large.');
  return objects.put(bytes);
}

/** @throws GridError BAD_MODEL */
export async function rangeTableOf(file: ByteFile, signal?: AbortSignal): Promise<RangeTable> {
  const { frame, shared } = await readHeader(file, (source) => {
    const read = readGgufFrame(source);
    return { frame: read, shared: hyperparameterKeys(read) };
  });
  const hyperparameters: Record<string, string> = {};
  const entries: Span[] = [];
  for (const [key, { start, end }] of frame.entryRanges) {
    if (shared.has(key)) hyperparameters[key] = Buffer.from(await readRange(file, start, end)).toString('hex');
    else entries.push({ offset: start, size: end - start, hashes: [] });
  }
  const tensors = frame.tensors.map(({ name, dimensions, type, offset, size }): RangeTable['tensors'][number] => ({
    name,
    dimensions: [...dimensions],
    type,
    offset: frame.dataOffset + offset,
    size,
    hashes: [],
  }));
  await addHashes(file, [...entries, ...tensors], signal);
  const tokens = frame.entries.get('tokenizer.ggml.tokens');
  const vocabularySize = typeof tokens === 'object' ? tokens.length : 1;
  return { architecture: architectureOf(frame), alignment: frame.alignment, vocabularySize, hyperparameters, entries, tensors };
}

function hyperparameterKeys(frame: GgufFrame): Set<string> {
  const prefix = `${architectureOf(frame)}.`;
  const shared = [...frame.entryRanges].filter(([key]) => key.startsWith(prefix) || /^general\.(?:architecture|alignment)$/.test(key));
  const [large] = shared.find(([, { start, end }]) => end - start > MAX_HYPERPARAMETER_BYTES) ?? [];
  if (large !== undefined) throw new BadGguf(`metadata.${large}`, `it has more than ${MAX_HYPERPARAMETER_BYTES} bytes`);
  return new Set(shared.map(([key]) => key));
}

/** Reads the file to its end, so that the store verifies it against its hash. @param spans ascending, without overlap */
async function addHashes(file: ByteFile, spans: readonly Span[], signal: AbortSignal | undefined): Promise<void> {
  using hash = new StreamHash();
  let next = 0;
  let position = 0;
  for await (const chunk of file.read(0, file.size)) {
    signal?.throwIfAborted();
    const end = position + chunk.length;
    for (let span = spans[next]; span !== undefined && span.offset < end; span = spans[next]) {
      const from = span.offset + span.hashes.length * RANGE_BYTES;
      const to = Math.min(from + RANGE_BYTES, span.offset + span.size);
      await hash.update(chunk.subarray(Math.max(0, from - position), to - position));
      if (to > end) break;
      span.hashes.push(await hash.digest());
      if (to === span.offset + span.size) next += 1;
    }
    position = end;
  }
}
