import { checkFileStart, checkModel, joinFiles, type NamedFile } from '#actors/services/models/check-model.ts';
import { partPathsOf } from '#contract/gguf/gguf-split.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { OBJECT_LIMIT } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import type { ObjectRef } from '#runtime/objects/objects.ts';

import { download, deletePartialFile, hashOf, probe, type Remote } from './download.ts';
import type { HttpSession } from './http-requests.ts';

export interface ModelDownload {
  /** The URL of the file, or of any part of a multi-part model. */
  readonly url: string;
  /** The expected hash of the file; for a multi-part model, of the joined file. */
  readonly sha256: string | undefined;
  /** Only a model is checked completely here. An adapter or a projector is checked later, against its model. */
  readonly kind: 'model' | 'adapter' | 'projector';
  /** Where the part with this index is downloaded to. */
  readonly partOf: (index: number) => string;
  /** This callback and the next count the bytes of all parts. */
  readonly missingSpace: (received: number, size: number) => Promise<number>;
  readonly onProgress: (received: number, size: number) => void;
  readonly onChecking: () => void;
  readonly store: (bytes: AsyncIterable<Uint8Array>, ref: ObjectRef) => Promise<void>;
}

/**
 * Downloads all parts of a model, checks them, and stores them as one file. A bad header ends the download as soon as it has arrived.
 *
 * @throws GridError BAD_MODEL, after deleting the partial files; otherwise as `download`
 */
export async function downloadModel(session: HttpSession, wanted: ModelDownload): Promise<ObjectRef> {
  const remotes = await probeParts(session, wanted.url);
  try {
    const { files, hashes } = await downloadParts(session, wanted, remotes);
    wanted.onChecking();
    const file = await joinFiles(files);
    if (wanted.kind === 'model') await checkModel(file);
    return await storeFile(session, wanted, file, files.length === 1 ? hashes[0] : undefined);
  } catch (error) {
    if (error instanceof GridError && error.code === 'BAD_MODEL')
      for (const index of remotes.keys()) await deletePartialFile(wanted.partOf(index));
    throw error;
  }
}

/** Stores a downloaded file, or one that was made of downloads. @throws GridError HASH_MISMATCH */
export async function storeFile(
  { signal }: HttpSession,
  wanted: Pick<ModelDownload, 'sha256' | 'store'>,
  file: ByteFile,
  knownHash?: string,
): Promise<ObjectRef> {
  const sha256 = knownHash ?? (await hashOf(bytesOf(file, signal), signal));
  if ((wanted.sha256 ?? sha256) !== sha256) {
    throw new GridError('HASH_MISMATCH', `the resulting file's SHA-256 is ${sha256}, expected ${wanted.sha256}`, { path: 'sha256' });
  }
  const ref = { sha256, size: file.size };
  await wanted.store(bytesOf(file, signal), ref);
  return ref;
}

/** Finds a missing part, and the total size, before anything is downloaded. */
export async function probeParts(session: HttpSession, url: string): Promise<Remote[]> {
  const paths = partPathsOf(new URL(url).pathname);
  const remotes: Remote[] = [];
  for (const pathname of paths) {
    const part = Object.assign(new URL(url), { pathname }).href;
    remotes.push(
      await probe(session, part).catch((error: unknown) => {
        if (paths.length === 1 || !(error instanceof GridError)) throw error;
        const fix = error.fix === undefined ? {} : { fix: error.fix };
        throw new GridError(error.code, `${fileNameOf(part)}: ${error.message}`, { ...fix, cause: error });
      }),
    );
  }
  if (totalSize(remotes) > OBJECT_LIMIT) throw new GridError('TOO_LARGE', 'a model file can be at most 1 TiB', { path: 'source' });
  return remotes;
}

async function downloadParts(
  session: HttpSession,
  wanted: ModelDownload,
  remotes: readonly Remote[],
): Promise<{ files: NamedFile[]; hashes: string[] }> {
  const size = totalSize(remotes);
  const files: NamedFile[] = [];
  const hashes: string[] = [];
  for (const [index, remote] of remotes.entries()) {
    const part = wanted.partOf(index);
    const before = totalSize(remotes.slice(0, index));
    const named = { name: fileNameOf(remote.url), file: diskFile(part, remote.size) };
    let isChecked = false;
    const inspect = async (received: number): Promise<void> => {
      isChecked ||= await checkFileStart(named, received, index, remotes.length);
    };
    const { sha256 } = await download(
      {
        ...session,
        url: remote.url,
        part,
        sha256: remotes.length === 1 ? wanted.sha256 : undefined,
        missingSpace: (received) => wanted.missingSpace(before + received, size),
        onProgress: (received) => wanted.onProgress(before + received, size),
        inspect,
      },
      remote,
    );
    await inspect(Math.min(remote.size, 16 * 1024 ** 2));
    files.push(named);
    hashes.push(sha256);
  }
  return { files, hashes };
}

async function* bytesOf(file: ByteFile, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  for await (const chunk of file.read(0, file.size)) {
    signal.throwIfAborted();
    yield chunk;
  }
}

export function totalSize(remotes: readonly Remote[]): number {
  return remotes.reduce((sum, { size }) => sum + size, 0);
}

export function fileNameOf(url: string): string {
  return new URL(url).pathname.split('/').at(-1) ?? '';
}
