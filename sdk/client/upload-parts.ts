import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';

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
  path: string,
  size: number,
  { most = OBJECT_LIMIT, partBytes = PART_BYTES, onRead }: CutOptions = {},
): Promise<CutFile> {
  const whole = createHash('sha256');
  const parts: ObjectRef[] = [];
  const step = size > most ? partBytes : size;
  let read = 0;
  for (let start = 0; start < size; start += step) {
    const end = Math.min(start + step, size);
    const part = createHash('sha256');
    for await (const chunk of createReadStream(path, { start, end: end - 1, highWaterMark: 1024 * 1024 })) {
      whole.update(chunk as Uint8Array);
      if (step < size) part.update(chunk as Uint8Array);
      onRead?.((read += (chunk as Uint8Array).length));
    }
    if (step < size) parts.push({ sha256: part.digest('hex'), size: end - start });
  }
  const file = { sha256: whole.digest('hex'), size };
  return { file, parts: parts.length === 0 ? [file] : parts };
}

/** Sends what the grid does not have yet, part by part. */
export async function uploadParts(
  client: Pick<GridClient, 'upload'>,
  path: string,
  { parts }: CutFile,
  onPart: (bytes: number) => void,
): Promise<void> {
  let start = 0;
  for (const part of parts) {
    const [first, last] = [start, start + part.size - 1];
    await client.upload(part, parts.length === 1 ? { file: path } : { open: () => createReadStream(path, { start: first, end: last }) });
    start += part.size;
    onPart(start);
  }
}
