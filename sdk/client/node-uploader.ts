import { setTimeout as sleep } from 'node:timers/promises';

import { MAX_WHOLE_BYTES } from '#contract/data/uploads.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import type { UploadRequest, UploadState } from '#runtime/chunks/upload-chunks.ts';
import { GridError } from '#runtime/errors.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { LinkSpeed } from '#runtime/net/link-speed.ts';
import { measuredUpload } from '#runtime/net/measured-transfer.ts';
import type { NodeRequestInit, Reply } from '#runtime/net/node-request.ts';
import { joinChunks } from '#runtime/chunks/fixed-parts.ts';
import { MAX_BATCH_BYTES } from '#runtime/chunks/object-batch.ts';

import { BATCH_UPLOADS, wholeUploadPath } from './api/data.ts';
import { type RestartOptions, restartWaiter } from './follow.ts';
import type { GridApi } from './grid-api.ts';
import { objectIn, type PackedObject } from './pack/packed-object.ts';
import { type BatchTransport, findMissing, sendChecked, uploadBatch } from './upload-batch.ts';
import { uploadObject, type UploadTransport } from './upload-object.ts';

/** The pause of an upload while the grid has too many others. */
const BUSY_MS = 1_000;
/** A body up to this size is sent from memory, so that it can go to another coordinator. */
const SMALL_BYTES = 256 * 1024;

/** The bytes of an object, which are read when they are needed, and again when an upload is repeated. */
type ObjectSource = { readonly bytes: Uint8Array } | { readonly file: string } | Omit<PackedObject, 'ref'>;

interface UploadListener {
  /** Gets the position in the object, which includes the bytes that the grid already had. */
  readonly onProgress?: ((bytes: number) => void) | undefined;
  /** Called while the upload waits for the grid to come back. */
  readonly onUnreachable?: (() => void) | undefined;
}

/** The uploads of a client under Node. */
export interface NodeUploader {
  /** Uploads what the grid lacks of an object, and returns the number of bytes sent. It continues after a restart of the coordinator or its store. */
  upload(ref: ObjectRef, source: ObjectSource, signal?: AbortSignal, listener?: UploadListener): Promise<number>;
  batchTransport(signal?: AbortSignal, onUnreachable?: () => void): Promise<BatchTransport>;
}

interface Connection {
  readonly api: Pick<GridApi, 'offerObject' | 'missingObjects'>;
  /** Sends to a path of the API or to a signed URL. It rejects unless the status is 2xx. */
  readonly request: (at: string, init: NodeRequestInit) => Promise<Reply>;
  readonly jsonOf: (reply: Reply) => Promise<unknown>;
  readonly restarts: RestartOptions;
}

const BINARY = { 'content-type': 'application/octet-stream' };

export function createNodeUploader({ api, request, jsonOf, restarts }: Connection): NodeUploader {
  const uplink = new LinkSpeed();
  /** Only a fast link sends a large object in one request. */
  const uncompressed = { shouldCompress: (): boolean => false, record: uplink.record.bind(uplink) };

  async function send(
    { method, url, body }: UploadRequest,
    link: Parameters<typeof measuredUpload>[0],
    signal: AbortSignal | null = null,
  ): Promise<Reply> {
    if (body === undefined) return request(url, { method, signal });
    const { reply } = await measuredUpload(link, body, async (bytes, framing) => {
      const init = { method, signal, headers: { ...BINARY, ...framing } };
      return request(url, { ...init, body: body.size <= SMALL_BYTES ? await joinChunks(bytes) : bytes });
    });
    return reply;
  }

  async function batchTransport(signal?: AbortSignal, onUnreachable?: () => void): Promise<BatchTransport> {
    const awaitRestart = restartWaiter({ ...restarts, signal, onUnreachable });
    return {
      askMissing: (refs) => api.missingObjects(refs, signal),
      sendBatch: (body) => send({ method: 'POST', url: BATCH_UPLOADS, body }, uplink, signal),
      async recover(error, failures) {
        if (error instanceof GridError && error.code === 'BUSY') await sleep(BUSY_MS, undefined, { signal });
        else await awaitRestart(error, failures);
      },
    };
  }

  return {
    batchTransport,
    async upload(ref, source, signal, { onProgress, onUnreachable } = {}) {
      const object = objectOf(ref, source);
      const batches = await batchTransport(signal, onUnreachable);
      if (ref.size <= MAX_BATCH_BYTES) {
        if ((await findMissing(batches, [ref])).size === 0) return 0;
        return uploadBatch(batches, [object], onProgress).then(() => ref.size);
      }
      // On a fast link, resuming it or sending only its changes would save less time than its chunks cost.
      if (object.isShardInput === true && ref.size <= MAX_WHOLE_BYTES && !uplink.isSlow) {
        const url = wholeUploadPath(ref);
        await sendChecked(batches, [object], () =>
          send({ method: 'PUT', url, body: { size: ref.size, bytes: object.open() } }, uncompressed, signal),
        );
        onProgress?.(ref.size);
        return ref.size;
      }
      const transport: UploadTransport = {
        offer: () => api.offerObject(ref, signal),
        send: async (given) => (await jsonOf(await send(given, uplink, signal))) as UploadState,
        recover: batches.recover,
      };
      return uploadObject(transport, object, onProgress);
    },
  };
}

function objectOf(ref: ObjectRef, source: ObjectSource): PackedObject {
  if ('open' in source) return { ...source, ref };
  return objectIn(ref, 'file' in source ? diskFile(source.file, ref.size) : { read: (start, end) => [source.bytes.subarray(start, end)] });
}
