import { checkAdapter } from '#contract/gguf/gguf-adapter.ts';
import { readGgufFrame } from '#contract/gguf/gguf-frame.ts';
import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import { checkProjector } from '#contract/gguf/gguf-projector.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { GridError } from '#runtime/errors.ts';
import type { ObjectRef, Objects } from '#runtime/objects/objects.ts';

import { checkModel, readHeader } from './check-model.ts';
import { chunkHashes } from './chunk-hashes.ts';

/**
 * Reads a stored model file: its header, checked as strictly as an agent will, and the hash of each of its chunks.
 *
 * @throws GridError BAD_MODEL when it is not a valid GGUF file, OBJECT_MISSING when it is not in the store
 */
export async function inspectStoredModel(objects: Objects, ref: ObjectRef): Promise<{ header: GgufHeader; chunks: Uint8Array }> {
  const header = await checkModel(objectFile(objects, ref));
  return { header, chunks: await chunksOf(objects, ref) };
}

/**
 * Checks a stored adapter against its base model, and hashes its chunks.
 *
 * @throws GridError BAD_MODEL if it is not an adapter for this model, OBJECT_MISSING if either file is not in the store
 */
export async function inspectStoredAdapter(objects: Objects, ref: ObjectRef, base: ObjectRef): Promise<{ chunks: Uint8Array }> {
  const model = await readHeader(objectFile(objects, base), readGgufFrame);
  await readHeader(objectFile(objects, ref), (source) => checkAdapter(readGgufFrame(source), model));
  return { chunks: await chunksOf(objects, ref) };
}

/** Checks a stored projector against its model, and hashes its chunks. */
export async function inspectStoredProjector(objects: Objects, ref: ObjectRef, model: ObjectRef): Promise<{ chunks: Uint8Array }> {
  const frame = await readHeader(objectFile(objects, model), readGgufFrame);
  await readHeader(objectFile(objects, ref), (source) => checkProjector(readGgufFrame(source), frame));
  return { chunks: await chunksOf(objects, ref) };
}

async function chunksOf(objects: Objects, { sha256 }: ObjectRef): Promise<Uint8Array> {
  return chunkHashes(openObject(objects, sha256));
}

export function objectFile(objects: Objects, { sha256, size }: ObjectRef): ByteFile {
  return { size, read: (first, end) => openObject(objects, sha256, { first, last: end - 1 }) };
}

async function* openObject(objects: Objects, sha256: string, range?: { first: number; last: number }): AsyncGenerator<Uint8Array> {
  const opened = await objects.open(sha256, range);
  if (opened === null) throw new GridError('OBJECT_MISSING', `object ${sha256} is not in the store`);
  yield* opened.stream as AsyncIterable<Uint8Array>;
}
