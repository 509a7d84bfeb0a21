import { buffer } from 'node:stream/consumers';

import { interruptible } from '#agent/bulk/paced.ts';
import { scopeText, UNKNOWN_SCOPE } from '#contract/agent/erasure-link.ts';
import type { ObjectUse } from '#contract/agent/peer-link.ts';
import { CHUNKED_ABOVE_BYTES } from '#contract/data/uploads.ts';
import type { Body } from '#contract/primitives.ts';
import { ChunkError, ChunkList, listOfOneChunk, maxListBytes } from '#runtime/chunks/chunk-list.ts';
import { type ChunkSource, fetchSpan } from '#runtime/chunks/fetch-chunks.ts';

import { checkedBytes, objectBytes } from './fetch-object.ts';
import type { LocalFile } from './shared-object.ts';
import { storedBytes, type Transfer, TransferError } from './transfer.ts';

/**
 * The one way in which inputs, environments and models reach an agent: each chunk comes from a file that the machine already has, from a
 * peer, or from the store. An object without a chunk list comes from the store alone.
 */

/** An object's chunk list, and the work that it belongs to. */
export interface Listed {
  readonly list: ChunkList;
  /** Only objects of one scope share chunks. Otherwise the speed of a download would reveal what another tenant has. */
  readonly scope: string;
  /** Absent if no other machine needs the object. */
  readonly use?: ObjectUse | undefined;
}

export interface WantedObject {
  readonly body: Body;
  readonly listed: Listed | null;
  /** Earlier versions and interrupted downloads. */
  readonly copies?: readonly ChunkSource[];
  /** Reads what the caller has written of the object, for peers. */
  readonly file?: LocalFile | undefined;
  /**
   * The range to fetch, in which case the caller verifies the object. If absent, the whole object is fetched and its SHA-256 is checked.
   */
  readonly span?: { readonly start: number; readonly end: number };
}

/** No chunk is larger, so a read that ends after this many bytes has delivered at least one chunk. */
const STORE_RUN_BYTES = 8 * 1024 ** 2;

export function isListed({ sha256, get }: Body, { work }: Transfer): boolean {
  return get !== undefined && get.headers['range'] === undefined && work?.chunkLists?.some(({ object }) => object === sha256) === true;
}

/** The job and the coordinator's grant with which the machine may exchange this object with peers. */
export function peerUseOf({ sha256 }: Body, { work }: Transfer): ObjectUse | undefined {
  const found = work?.chunkLists?.find(({ object }) => object === sha256);
  return work && found?.grant !== undefined ? { job: work.job, list: found.list.sha256, grant: found.grant } : undefined;
}

export function scopeOf({ work }: Transfer): Listed['scope'] {
  return scopeText(work?.terms.scope ?? UNKNOWN_SCOPE);
}

/** Null if the command names no list for the object, or that list is lost or damaged. */
export async function listedOf(body: Body, transfer: Transfer): Promise<Listed | null> {
  const found = transfer.work?.chunkLists?.find(({ object }) => object === body.sha256);
  if (found === undefined || !isListed(body, transfer) || found.list.size > maxListBytes(body.size)) return null;
  try {
    const isImplied = body.size <= CHUNKED_ABOVE_BYTES && (found.list.get ?? found.list.bytes) === undefined;
    const list = isImplied ? listOfOneChunk(body) : new ChunkList(await buffer(objectBytes(found.list, transfer)), body.size);
    return { list, scope: scopeOf(transfer), use: peerUseOf(body, transfer) };
  } catch (error) {
    if (error instanceof ChunkError || error instanceof TransferError) return null;
    throw error;
  }
}

/** Passes the wanted bytes to `write`, which resolves when they are in `file`. @throws TransferError, or what `write` throws */
export async function receive<T>(
  wanted: WantedObject,
  transfer: Transfer,
  write: (bytes: AsyncGenerator<Uint8Array>) => Promise<T>,
): Promise<T> {
  const { body, listed, copies = [], file, span } = wanted;
  const { sha256, size, get } = body;
  const what = `object ${sha256}`;
  if (listed === null && span === undefined) return write(objectBytes(body, transfer));
  if (get === undefined) throw new TransferError(`${what} has no download URL`);
  const { start, end } = span ?? { start: 0, end: size };
  if (listed === null) return write(storedBytes(get, { start, end }, what, transfer));
  const download = listed.use && transfer.peers?.begin({ sha256, size, use: listed.use, position: start, file });
  const origin: ChunkSource = {
    isTrusted: span === undefined,
    async *read(from, to, signal) {
      let received = 0;
      for await (const piece of storedBytes(get, { start: from, end: to, size }, what, { ...transfer, signal })) {
        yield piece;
        if ((received += piece.length) >= STORE_RUN_BYTES && download?.hasPeer === true) return;
      }
    },
  };
  let position = start;
  async function* fetchRemaining({ list }: Listed, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const sources = { origin, copies: async () => [...copies, ...((await download?.sources()) ?? [])], signal };
    try {
      for await (const piece of fetchSpan(list, position, end, sources)) {
        position += piece.length;
        download?.add(piece);
        yield piece;
      }
    } catch (error) {
      if (signal.aborted) download?.withdraw();
      if (!(error instanceof ChunkError)) throw error;
      throw new TransferError(`${what} has other bytes than promised: ${error.message}`, {
        failure: { code: 'damaged-object', object: sha256 },
      });
    }
  }
  const pieces = interruptible(transfer, 'download', (signal) => fetchRemaining(listed, signal));
  // Another download of the object on this machine may read from this one.
  using _need = transfer.pace?.bulk.need(transfer.pace, sha256);
  let isWhole = false;
  try {
    const written = await write(span === undefined ? checkedBytes(body, pieces) : pieces);
    isWhole = end === size;
    return written;
  } finally {
    download?.end(isWhole);
  }
}
