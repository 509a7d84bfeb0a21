import { createHash } from 'node:crypto';

import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { OBJECT_LIMIT, type ObjectRef } from '#contract/primitives.ts';

import type { GridClient } from './grid-client.ts';

/** Small enough that little is sent again after a line broke. */
const PART_BYTES = 1024 ** 3;

/** A file of this machine, and the objects that it is made of: itself, unless it is larger than an object may be. */
export interface CutFile {
  readonly file: ObjectRef;
  readonly parts: readonly ObjectRef[];
}

export interface CutOptions {
  /** A larger file is cut. Default: the largest object. */
  readonly most?: number;
  readonly partBytes?: number;
  /** Hears how many bytes were read so far. */
  readonly onRead?: (bytes: number) => void;
}

/** Reads the file once, for the names of the whole and of its parts. */
export async function cutFile(
  source: ByteFile,
  { most = OBJECT_LIMIT, partBytes = PART_BYTES, onRead }: CutOptions = {},
): Promise<CutFile> {
  const { size } = source;
  const whole = createHash('sha256');
  const parts: ObjectRef[] = [];
  const step = size > most ? partBytes : size;
  let read = 0;
  for (let start = 0; start < size; start += step) {
    const end = Math.min(start + step, size);
    const part = createHash('sha256');
    for await (const chunk of source.read(start, end)) {
      whole.update(chunk);
      if (step < size) part.update(chunk);
      onRead?.((read += chunk.length));
    }
    if (step < size) parts.push({ sha256: part.digest('hex'), size: end - start });
  }
  const file = { sha256: whole.digest('hex'), size };
  return { file, parts: parts.length === 0 ? [file] : parts };
}

/** Sends what the grid does not have yet, part by part. */
export async function uploadParts(
  client: Pick<GridClient, 'upload'>,
  source: ByteFile,
  { parts }: CutFile,
  onSent: (bytes: number) => void,
): Promise<void> {
  let start = 0;
  for (const part of parts) {
    const first = start;
    await client.upload(part, {
      async *open() {
        let sent = first;
        for await (const chunk of source.read(first, first + part.size)) {
          yield chunk;
          if ((sent += chunk.length) < first + part.size) onSent(sent);
        }
      },
    });
    start += part.size;
    onSent(start);
  }
}
