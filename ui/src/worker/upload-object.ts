import type { ProblemJson } from '#contract/api/live.ts';
import type { ObjectOffer } from '#contract/data/uploads.ts';
import type { UploadState } from '#runtime/chunks/upload-chunks.ts';
import { BODY_LIMIT_FIX, bodyLimitText, type ErrorCode, ERRORS, GridError } from '#runtime/errors.ts';
import { BATCH_UPLOADS } from '#sdk/client/api/data.ts';
import { apiHeaders } from '#sdk/client/api/transport.ts';
import type { PackedObject } from '#sdk/client/pack/packed-object.ts';
import type { UploadClient } from '#sdk/client/upload-all.ts';
import type { BatchTransport } from '#sdk/client/upload-batch.ts';
import { uploadObject } from '#sdk/client/upload-object.ts';

import { asProblem, isTransient, RETRY_MS, UNREACHABLE } from '../live/problem.ts';

const BLOB_PART_BYTES = 8 * 1024 * 1024;
/** The most consecutive transient failures that an upload retries. That covers an outage of about a minute. */
const MAX_FAILURES = 30;

/** Browsers cannot stream a request body over HTTP/1.1. They keep a large blob on disk. */
async function blobOf(chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<Blob> {
  const parts: Blob[] = [];
  const batch: Uint8Array<ArrayBuffer>[] = [];
  let size = 0;
  for await (const chunk of chunks) {
    batch.push(new Uint8Array(chunk));
    if ((size += chunk.length) < BLOB_PART_BYTES) continue;
    parts.push(new Blob(batch.splice(0)));
    size = 0;
  }
  return new Blob([...parts, ...batch]);
}

function errorOf({ code, message, path, fix }: ProblemJson): GridError {
  return new GridError(code in ERRORS ? (code as ErrorCode) : 'INTERNAL', message, {
    ...(path !== undefined && { path }),
    ...(fix !== undefined && { fix }),
  });
}

/** Unlike `fetch`, XMLHttpRequest reports the progress of an upload. */
function send<T>(key: string, method: string, path: string, body?: Blob, onSent?: (bytes: number) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open(method, path);
    request.responseType = 'json';
    for (const [name, value] of Object.entries(apiHeaders(key))) request.setRequestHeader(name, value);
    request.upload.addEventListener('progress', ({ loaded }) => onSent?.(loaded));
    request.addEventListener('error', () => reject(errorOf(UNREACHABLE)));
    request.addEventListener('load', () => {
      const { status } = request;
      const fallback = { code: status >= 502 ? UNREACHABLE.code : 'INTERNAL', message: `The coordinator responded with status ${status}.` };
      const bodyLimit = { code: 'TOO_LARGE', message: bodyLimitText('the grid'), fix: BODY_LIMIT_FIX };
      if (status < 300) resolve(request.response as T);
      else reject(errorOf(asProblem(request.response, status === 413 ? bodyLimit : fallback)));
    });
    request.send(body);
  });
}

const jsonBlob = (value: unknown): Blob => new Blob([JSON.stringify(value)], { type: 'application/json' });

/** Only an upload that has begun waits through an outage. */
async function recover(error: unknown, failures: number, hasBegun: boolean): Promise<void> {
  const mayWait = error instanceof GridError && (error.code === 'BUSY' || (hasBegun && isTransient(error)));
  if (!mayWait || failures > MAX_FAILURES) throw error;
  await new Promise((resolve) => void setTimeout(resolve, RETRY_MS));
}

export function browserUploads(key: string): UploadClient {
  return {
    upload: (_ref, object, _signal, { onProgress }) => uploadLarge(key, object, onProgress),
    batchTransport: async () => batchTransport(key),
  };
}

function batchTransport(key: string): BatchTransport {
  let hasBegun = false;
  return {
    askMissing: (objects) => send(key, 'POST', '/api/objects/missing', jsonBlob({ objects })),
    async sendBatch({ bytes }) {
      await send(key, 'POST', BATCH_UPLOADS, await blobOf(bytes));
      hasBegun = true;
    },
    recover: (error, failures) => recover(error, failures, hasBegun),
  };
}

/** Uploads what the grid lacks of an object through the coordinator, and resolves to the number of bytes sent. */
function uploadLarge(key: string, object: PackedObject, onPosition: (bytes: number) => void): Promise<number> {
  const { ref } = object;
  let hasBegun = false;
  // A body is read before it is sent, so only the requests know the progress.
  return uploadObject(
    {
      offer: () => send<ObjectOffer>(key, 'POST', '/api/objects', jsonBlob(ref)),
      async send({ method, url, body }) {
        const offset = new URL(url, location.href).searchParams.get('offset');
        const onSent = (bytes: number): void => void (offset !== null && onPosition(Number(offset) + bytes));
        const state = await send<UploadState>(key, method, url, body && (await blobOf(body.bytes)), onSent);
        hasBegun = true;
        if (state.state === 'working') onPosition(state.position);
        return state;
      },
      recover: (error, failures) => recover(error, failures, hasBegun),
    },
    object,
  );
}
