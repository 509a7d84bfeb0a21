import { createHash } from 'node:crypto';
import { type BigIntStats, createReadStream, statSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { pipeline } from 'node:stream/promises';

import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import type { LayerRange } from '#contract/gguf/split-architectures.ts';
import { GridError } from '#runtime/errors.ts';

import { readGgufHeader } from './gguf-header.ts';

/** A file that was hashed completely. */
export interface CheckedFile {
  readonly path: string;
  readonly size: number;
  readonly sha256: string;
  /** Changes whenever the file does: device, inode, size and both change times. */
  readonly identity: string;
}

export interface ModelFile extends CheckedFile {
  readonly header: GgufHeader;
}

/** A verified GGUF file with a range of a model's layers. */
export interface SliceFile {
  readonly path: string;
  /** The identity of the file when it was verified. */
  readonly identity?: string;
  readonly layers: LayerRange;
  /** The number of layers that the whole model computes. The slice that ends there is the head's. */
  readonly modelLayers: number;
}

/** A LoRA adapter's file, and the scale with which it is applied. */
export interface LoadedAdapter {
  readonly file: CheckedFile;
  readonly scale: number;
}

const identityIn = ({ dev, ino, size, mtimeNs, ctimeNs }: BigIntStats): string => [dev, ino, size, mtimeNs, ctimeNs].join(':');

/** The file's present `CheckedFile.identity`, or the empty string if there is no such file. */
export function currentIdentity(path: string): string {
  try {
    return identityIn(statSync(path, { bigint: true }));
  } catch {
    return '';
  }
}

export const isUnchanged = ({ path, identity }: Pick<CheckedFile, 'path' | 'identity'>): boolean => currentIdentity(path) === identity;

/** @throws GridError MODEL_FAILED when there is no such file. */
export async function fileIdentity(path: string): Promise<{ identity: string; size: number }> {
  try {
    const stats = await stat(path, { bigint: true });
    return { identity: identityIn(stats), size: Number(stats.size) };
  } catch (cause) {
    throw new GridError('MODEL_FAILED', `The model file ${path} cannot be read.`, {
      fix: 'Check that it exists and that the agent may read it.',
      cause,
    });
  }
}

/**
 * Checks a model file's header and computes its SHA-256. If `known` is an earlier result, an unchanged file is not read again.
 *
 * @throws GridError MODEL_FAILED if the file is missing, is not valid GGUF, or changed while it was read
 */
export async function inspectModelFile(path: string, known?: ModelFile, signal?: AbortSignal): Promise<ModelFile> {
  const file = await inspect({ path, known, signal, read: () => ({ header: readGgufHeader(path) }) });
  // The release of data format 1 stored the header without its layout.
  return file.header.layout === undefined ? { ...file, header: readGgufHeader(path) } : file;
}

/** Computes the SHA-256 of any file. Its content is checked separately, for example by `checkAdapterFile`. */
export async function inspectFile(path: string, known?: CheckedFile, signal?: AbortSignal): Promise<CheckedFile> {
  return inspect({ path, known, signal, read: () => ({}) });
}

/** @throws GridError HASH_MISMATCH if the file has other content now */
export async function inspectUnchanged(known: CheckedFile, signal: AbortSignal): Promise<CheckedFile> {
  const found = await inspectFile(known.path, known, signal);
  if (found.sha256 === known.sha256) return found;
  throw new GridError('HASH_MISMATCH', `The file ${found.path} has changed.`, { fix: 'Restore the file, or register the model again.' });
}

interface Inspection<T> {
  readonly path: string;
  readonly known: (CheckedFile & T) | undefined;
  readonly signal: AbortSignal | undefined;
  readonly read: () => T;
}

async function inspect<T extends object>({ path, known, signal, read }: Inspection<T>): Promise<CheckedFile & T> {
  const { identity, size } = await fileIdentity(path);
  if (known !== undefined && known.path === path && known.identity === identity) return known;
  const found = read();
  const hash = createHash('sha256');
  await pipeline(createReadStream(path, { highWaterMark: 1024 * 1024 }), hash, signal === undefined ? {} : { signal });
  if ((await fileIdentity(path)).identity !== identity) {
    throw new GridError('MODEL_FAILED', `The model file ${path} changed while it was read.`, {
      fix: 'Try again when nothing writes to it.',
    });
  }
  return { path, size, sha256: hash.digest('hex'), identity, ...found };
}
