import { IncomingMessage } from 'node:http';

import type { FastifyRequest, RouteShorthandOptions } from 'fastify';

import { freeBytes } from '#runtime/chunks/free-bytes.ts';
import { GridError } from '#runtime/errors.ts';
import { decodedBody, ENCODING_HEADER } from '#runtime/net/deflate-blocks.ts';

import { drainRefusedBody } from '../http/read-on.ts';

/** A request that sends nothing for this long is closed, because it counts against its owner's limit. */
export const STALL_MS = 60_000;

export const DRAINS_REFUSED_BODY: RouteShorthandOptions = {
  onError(request, reply, _error, done) {
    drainRefusedBody(request, reply);
    done();
  },
};

/** Refuses a body that announces more than `limit` bytes. The limit of a compressed body applies when it is inflated. */
export function checkLength({ headers }: FastifyRequest, limit: number): void {
  if (headers[ENCODING_HEADER] === undefined && Number(headers['content-length'] ?? 0) > limit) throw tooLarge(limit);
}

function tooLarge(limit: number): GridError {
  return new GridError('TOO_LARGE', `the body is larger than the limit of ${limit} bytes`, { path: 'body' });
}

/** Reads the body of a streamed route into memory. `onBytes` gets the size of each piece, and may refuse it with a GridError. */
export async function readBody(request: FastifyRequest, limit: number, onBytes?: (bytes: number) => void): Promise<Uint8Array> {
  checkLength(request, limit);
  const { raw, socket, headers } = request;
  const pieces: Uint8Array[] = [];
  let size = 0;
  socket.setTimeout(STALL_MS);
  try {
    for await (const piece of decodedBody(raw.iterator({ destroyOnReturn: false }), headers[ENCODING_HEADER], limit)) {
      if ((size += piece.length) > limit) throw tooLarge(limit);
      onBytes?.(piece.length);
      pieces.push(piece);
    }
  } catch (cause) {
    throw cause instanceof GridError ? cause : new GridError('BAD_REQUEST', 'the upload was interrupted', { cause });
  } finally {
    socket.setTimeout(0);
  }
  const body = Buffer.concat(pieces);
  if (raw instanceof IncomingMessage) for (const piece of pieces) freeBytes(piece);
  return body;
}
