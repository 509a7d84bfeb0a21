import type { IncomingMessage, ServerResponse } from 'node:http';
import { pipeline } from 'node:stream/promises';

import { Refusal } from '#runtime/actor/errors.ts';
import { GridError, statusOf } from '#runtime/errors.ts';
import { FOLLOWS_REDIRECTS } from '#runtime/net/redirects.ts';

import { ACCEPT_HEADER, acceptsBlocks, decodedBody, ENCODING_HEADER, IS_IN_BLOCKS, toBlocks } from '../net/deflate-blocks.ts';
import { parseRange } from './byte-range.ts';
import type { ObjectRef, Objects, SignedRequest } from './objects.ts';
import type { SignedTarget, UrlSigner } from './signed-url.ts';

/**
 * Serves signed URLs over HTTP.
 *
 *   PUT   200 {sha256, size, existed}; the body must be the object that the URL names; `existed` is false for a staged upload
 *   GET   200, or 206 for a range; 404 if the object does not exist; with `redirect`, 307 for a client that follows it
 *   HEAD  like GET without the body, with a GET URL
 *
 * Errors are JSON {code, message, path?, fix?} with the status from runtime/errors.ts. The exception is 416 for a range past the end,
 * because clients that resume a download check for that status.
 */

export interface ObjectHandlerOptions {
  readonly objects: Objects;
  readonly store: (source: AsyncIterable<Uint8Array>, expected: ObjectRef, area?: string) => Promise<{ ref: ObjectRef; existed: boolean }>;
  /** The store's own URL of an object. */
  readonly redirect?: (ref: ObjectRef) => Promise<SignedRequest>;
  readonly signer: UrlSigner;
  readonly onDefect: (error: unknown) => void;
}

/** Whether the reader of a restricted URL may still have its object. Without this function, such URLs are refused. */
export type MayRead = (reader: string) => Promise<boolean>;

/** After an early refusal, this much of the body is read and discarded, because a client that is still sending reads no response. */
const DRAIN_BYTES = 4 * 1024 * 1024;

const JSON_HEADERS = { 'content-type': 'application/json', 'cache-control': 'no-store' };

export function createObjectHandler({ objects, store, redirect, signer, onDefect }: ObjectHandlerOptions) {
  async function put(request: IncomingMessage, response: ServerResponse, { area, ...ref }: SignedTarget): Promise<void> {
    const encoding = request.headers[ENCODING_HEADER];
    const announced = encoding === undefined ? request.headers['content-length'] : undefined;
    if (announced !== undefined && Number(announced) > ref.size) {
      throw new GridError('TOO_LARGE', `${announced} bytes announced, but this URL is for an object of ${ref.size}`, {
        path: 'content-length',
      });
    }
    if (announced !== undefined && Number(announced) < ref.size) {
      throw new GridError('HASH_MISMATCH', `${announced} bytes announced, but this URL is for an object of ${ref.size}`, {
        path: 'content-length',
      });
    }
    // Leaving the loop early must not destroy the request, because the response uses the same socket.
    const body = decodedBody(request.iterator({ destroyOnReturn: false }), encoding, ref.size);
    const { ref: stored, existed } = await store(body, ref, area);
    response.writeHead(200, JSON_HEADERS).end(JSON.stringify({ ...stored, existed }));
  }

  async function get(request: IncomingMessage, response: ServerResponse, { sha256, size }: ObjectRef): Promise<void> {
    if (redirect !== undefined && request.method === 'GET' && request.headers[FOLLOWS_REDIRECTS] !== undefined) {
      response.writeHead(307, { location: (await redirect({ sha256, size })).url, 'cache-control': 'no-store' }).end();
      return;
    }
    const found = await objects.head(sha256);
    if (found === null) throw missing(sha256);
    const range = parseRange(request.headers.range, found.size);
    response.setHeader('accept-ranges', 'bytes');
    if (range === 'unsatisfiable') {
      response.setHeader('content-range', `bytes */${found.size}`);
      throw new RangeNotSatisfiable('BAD_REQUEST', `the object has ${found.size} bytes and none in that range`, { path: 'range' });
    }
    // A reader would refuse to inflate a copy that has grown, instead of reporting it as damaged.
    const compresses = acceptsBlocks(request.headers) && found.size === size;
    const headers = {
      'content-type': 'application/octet-stream',
      ...(compresses ? IS_IN_BLOCKS : { 'content-length': range === null ? found.size : range.last - range.first + 1 }),
      vary: ACCEPT_HEADER,
      'cache-control': 'private, max-age=31536000, immutable',
      // Objects are user content, so a browser must never render one as a page of this site.
      'x-content-type-options': 'nosniff',
      // Otherwise nginx would buffer a large download on its disk.
      'x-accel-buffering': 'no',
      etag: `"${sha256}"`,
      ...(range === null ? {} : { 'content-range': `bytes ${range.first}-${range.last}/${found.size}` }),
    };
    const status = range === null ? 200 : 206;
    if (request.method === 'HEAD') {
      response.writeHead(status, headers).end();
      return;
    }
    const opened = await objects.open(sha256, range ?? undefined);
    if (opened === null) throw missing(sha256);
    response.writeHead(status, headers);
    // `pipeline` does not close its source if the client has already disconnected.
    await pipeline(compresses ? toBlocks(opened.stream) : opened.stream, response).finally(() => opened.stream.destroy());
  }

  async function refuse(request: IncomingMessage, response: ServerResponse, error: unknown): Promise<void> {
    const isDisconnected = request.socket.destroyed || response.destroyed;
    // A disconnected client is no error and needs no response. A disk failure at the same time is still reported.
    if (!Refusal.is(error) && !(isDisconnected && isDisconnect(error))) onDefect(error);
    if (isDisconnected) return;
    if (response.headersSent) {
      response.destroy();
      return;
    }
    const { code, message, path, fix } = Refusal.is(error) ? error : new GridError('INTERNAL', 'the object store failed; its log says why');
    const status = error instanceof RangeNotSatisfiable ? 416 : statusOf(error);
    const body = JSON.stringify({ code, message, ...(path === undefined ? {} : { path }), ...(fix === undefined ? {} : { fix }) });
    const hasUnreadBody =
      !request.complete && (request.headers['transfer-encoding'] !== undefined || Number(request.headers['content-length'] ?? 0) > 0);
    if (hasUnreadBody) response.setHeader('connection', 'close');
    response.writeHead(status, { ...JSON_HEADERS, 'content-length': Buffer.byteLength(body) }).write(body);
    // Ending the response closes the socket, and closing it while data arrives would discard the response in transit.
    if (hasUnreadBody) await drained(request);
    response.end();
  }

  return async (request: IncomingMessage, response: ServerResponse, mayRead?: MayRead): Promise<void> => {
    try {
      const method = request.method ?? '';
      const ref = signer.check(method, request.url ?? '');
      if (ref.reader !== undefined && (await mayRead?.(ref.reader)) !== true)
        throw new GridError('FORBIDDEN', 'this URL was given to a device that may no longer have the object');
      await (method === 'PUT' ? put(request, response, ref) : get(request, response, ref));
    } catch (error) {
      await refuse(request, response, error);
    }
  };
}

class RangeNotSatisfiable extends GridError {}

function isDisconnect(error: unknown): boolean {
  return ['ECONNRESET', 'EPIPE', 'ERR_STREAM_PREMATURE_CLOSE', 'ERR_STREAM_DESTROYED', 'ERR_STREAM_UNABLE_TO_PIPE'].includes(
    (error as NodeJS.ErrnoException).code ?? '',
  );
}

function missing(sha256: string): GridError {
  return new GridError('NOT_FOUND', `object ${sha256} does not exist`);
}

/** Reads and discards the body until it ends, the client disconnects, or the limit is reached. */
function drained(request: IncomingMessage): Promise<void> {
  return new Promise((done) => {
    let left = DRAIN_BYTES;
    for (const event of ['end', 'error', 'close']) request.once(event, () => done());
    request.on('data', (chunk: Buffer) => {
      left -= chunk.length;
      if (left < 0) done();
    });
  });
}
