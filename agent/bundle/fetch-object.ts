import { createHash } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';

import { throttledDiskWork, type Paced, withPageEviction } from '#agent/bulk/paced.ts';
import type { Body } from '#contract/primitives.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { MEDIUM_FILE_BYTES, shareEventLoop, SMALL_FILE_BYTES } from '#runtime/files/small-files.ts';
import { writeChunks, writeNewFile } from '#runtime/files/write-chunks.ts';

import { offsetInPack, packedBytes } from './packed-inputs.ts';
import { storedBytes, type Transfer, TransferError } from './transfer.ts';

function bytesOf(body: Body, transfer: Transfer): AsyncIterable<Uint8Array> | Uint8Array[] {
  const { sha256, size, bytes, get } = body;
  if (bytes !== undefined) return [bytes];
  if (get === undefined) throw new TransferError(`object ${sha256} has neither inline data nor a download URL`);
  const offset = offsetInPack(body);
  if (offset !== undefined) return packedBytes(body, get, offset, transfer);
  return storedBytes(get, { start: 0, end: size, size }, `object ${sha256}`, transfer);
}

/** The bytes of an object as they arrive from the store. @throws as `checkedBytes` */
export async function* objectBytes(body: Body, transfer: Transfer): AsyncGenerator<Uint8Array> {
  yield* checkedBytes(body, bytesOf(body, transfer));
}

/** @throws TransferError at once for too many bytes, and at their end for another hash */
export async function* checkedBytes(body: Body, source: AsyncIterable<Uint8Array> | Uint8Array[]): AsyncGenerator<Uint8Array> {
  const hash = createHash('sha256');
  let size = 0;
  for await (const chunk of source) {
    size += chunk.length;
    if (size > body.size) throw new TransferError(`object ${body.sha256} is larger than the declared ${body.size} bytes`);
    hash.update(chunk);
    yield chunk;
  }
  if (size !== body.size || hash.digest('hex') !== body.sha256) {
    throw new TransferError(`object ${body.sha256} has other bytes than promised (${size} of ${body.size})`, {
      failure: { code: 'damaged-object', object: body.sha256 },
    });
  }
}

/** Appends an object to an open file. */
export async function appendObject(
  body: Body,
  file: FileHandle,
  transfer: Transfer,
  bytes = objectBytes(body, transfer),
  { freesChunks = false } = {},
): Promise<void> {
  await writeChunks(file, withPageEviction(transfer, bytes, [`/proc/self/fd/${file.fd}`]), { freesChunks }).catch((cause: unknown) =>
    throwNamingObject(body, cause),
  );
}

function throwNamingObject({ sha256 }: Body, cause: unknown): never {
  const isWrite = cause instanceof Error && 'syscall' in cause;
  throw isWrite ? new TransferError(`object ${sha256} cannot be written`, { cause }) : cause;
}

/** Downloads an object into a new file. After a failure the caller removes the file. */
export async function downloadTo(file: string, body: Body, transfer: Transfer, mode = 0o600): Promise<void> {
  if (body.size <= MEDIUM_FILE_BYTES) {
    const bytes = objectBytes(body, transfer);
    const paced = body.size <= SMALL_FILE_BYTES ? bytes : withPageEviction(transfer, bytes, [file]);
    return writeNewFile(file, paced, mode, body.size).catch((cause: unknown) => throwNamingObject(body, cause));
  }
  const handle = await open(file, 'wx', mode);
  try {
    await appendObject(body, handle, transfer);
  } finally {
    await handle.close();
  }
}

export async function hashFile(file: string, paced?: Paced): Promise<string> {
  const { size } = statSync(file);
  const hash = createHash('sha256');
  await shareEventLoop();
  const chunks = size > 0 && size <= MEDIUM_FILE_BYTES ? [readFileSync(file)] : diskFile(file, size).read(0, size);
  for await (const chunk of throttledDiskWork(paced, chunks, [file])) hash.update(chunk);
  return hash.digest('hex');
}
