import { checkAdapter } from '#contract/gguf/gguf-adapter.ts';
import { BadGguf, type ByteSource } from '#contract/gguf/gguf-bytes.ts';
import { readGgufFrame } from '#contract/gguf/gguf-frame.ts';
import { type GgufHeader, parseGgufHeader } from '#contract/gguf/gguf-header.ts';
import { GridError } from '#runtime/errors.ts';
import type { ObjectRef, Objects } from '#runtime/objects/objects.ts';

import { ChunkHashes } from './chunk-hashes.ts';

/** A header is a few MiB; it is read again, further, as long as it goes on behind what was read. */
const PREFIXES = [16, 64, 256].map((mib) => mib * 1024 * 1024);

/** The header asks for bytes behind the prefix. */
class NeedsMore extends Error {}

/**
 * Reads a stored model file: its header, checked as strictly as an agent will, and the hash of each of its chunks.
 *
 * @throws GridError BAD_MODEL when it is not a sound GGUF file, OBJECT_MISSING when it is not in the store
 */
export async function inspectStoredModel(objects: Objects, ref: ObjectRef): Promise<{ header: GgufHeader; chunks: Uint8Array }> {
  const header = await readHeader(objects, ref, parseGgufHeader);
  return { header, chunks: await chunksOf(objects, ref) };
}

/**
 * The same for an adapter, which must fit its base.
 *
 * @throws GridError BAD_MODEL when it is no adapter, or one for another model, OBJECT_MISSING when one of them is not in the store
 */
export async function inspectStoredAdapter(objects: Objects, ref: ObjectRef, base: ObjectRef): Promise<{ chunks: Uint8Array }> {
  const model = await readHeader(objects, base, readGgufFrame);
  await readHeader(objects, ref, (source) => checkAdapter(readGgufFrame(source), model));
  return { chunks: await chunksOf(objects, ref) };
}

async function chunksOf(objects: Objects, { sha256 }: ObjectRef): Promise<Uint8Array> {
  const hashes = new ChunkHashes();
  for await (const chunk of await openObject(objects, sha256)) hashes.add(chunk as Uint8Array);
  return hashes.digest();
}

async function openObject(objects: Objects, sha256: string, last?: number): Promise<AsyncIterable<unknown>> {
  const opened = await objects.open(sha256, last === undefined ? undefined : { first: 0, last });
  if (opened === null) throw new GridError('OBJECT_MISSING', `object ${sha256} is not in the store`);
  return opened.stream;
}

async function readHeader<T>(objects: Objects, { sha256, size }: ObjectRef, parse: (source: ByteSource) => T): Promise<T> {
  if (size === 0) throw new GridError('BAD_MODEL', 'the model file is empty', { path: 'file' });
  for (const length of PREFIXES) {
    const parts: Uint8Array[] = [];
    for await (const chunk of await openObject(objects, sha256, Math.min(length, size) - 1)) parts.push(chunk as Uint8Array);
    const prefix = Buffer.concat(parts);
    try {
      return parse(sourceOf(prefix, size));
    } catch (error) {
      if (error instanceof NeedsMore) continue;
      if (!(error instanceof BadGguf)) throw error;
      throw new GridError('BAD_MODEL', `this is not a GGUF file that CorpGrid would load: ${error.message}`, {
        path: error.where,
        fix: 'use a complete, unmodified model file in GGUF format',
        cause: error,
      });
    }
  }
  throw new GridError('BAD_MODEL', 'the header of the model file is larger than 256 MiB');
}

function sourceOf(prefix: Uint8Array, size: number): ByteSource {
  return {
    size,
    read(into, position) {
      const piece = prefix.subarray(position, position + into.length);
      if (piece.length === 0) throw new NeedsMore();
      into.set(piece);
      return piece.length;
    },
  };
}
