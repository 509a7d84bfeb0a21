import { request as httpRequest } from 'node:http';
import { request as httpsRequest } from 'node:https';

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';

import { readUploadToken } from '#actors/services/chunks/upload-token.ts';
import { maxListBytes } from '#runtime/chunks/chunk-list.ts';
import { MAX_PART_BYTES, type UploadState } from '#runtime/chunks/upload-chunks.ts';
import { GridError } from '#runtime/errors.ts';
import { pinnedAgent } from '#runtime/net/pinned.ts';
import { framingHeaders, relayRequest } from '#runtime/net/relay-request.ts';

import type { GatewayArgs } from '../context.ts';
import { drainRefusedBody } from '../http/read-on.ts';
import type { Checked, Serve } from '../http/router.ts';
import { UploadSessions } from './upload-sessions.ts';

/** Marks a request that a coordinator has relayed, so that none relays it again. */
const RELAYED = 'x-corpgrid-relayed';
/** A request with a chunk list that sends nothing for this long is closed, because it counts against its owner's limit. */
const LIST_STALL_MS = 60_000;

/** The requests of a chunked upload, which runtime/chunks/upload-chunks.ts describes. The token in their URL replaces a key. */
export function uploadRoutes(app: FastifyInstance, serve: Serve, args: GatewayArgs): void {
  const { services, host, cluster, diskFull } = args;
  const sessions = new UploadSessions(args);
  app.addHook('onClose', () => sessions.close());

  async function answer({ params, query, request, reply }: Checked<'GET /uploads/:sha256'>): Promise<UploadState | FastifyReply> {
    const { token, session, offset } = query;
    const grant = readUploadToken(services.key, params.sha256, token);
    void reply.header('cache-control', 'no-store');
    if (request.method === 'POST') {
      if (host.clock.wall() >= grant.expiresAt)
        throw new GridError('FORBIDDEN', 'this URL has expired', { fix: 'Request a new one from the grid.' });
      const full = await diskFull();
      if (full !== null) throw full;
      return sessions.start(grant, () => readList(request, maxListBytes(grant.object.size)));
    }
    if (session === undefined) throw new GridError('BAD_REQUEST', 'is missing: POST to this URL to start an upload', { path: 'session' });
    // A load balancer may send each request to another coordinator.
    const holder = cluster?.nodes.find(({ id }) => id !== cluster.id && session.startsWith(`${id}.`));
    if (holder !== undefined && args.lives(holder.id) && request.headers[RELAYED] === undefined)
      return relay(request, reply, holder.address);
    if (request.method !== 'PUT') return sessions.answer(grant, session);
    if (offset === undefined) throw new GridError('BAD_REQUEST', 'is missing: give the position of the first byte', { path: 'offset' });
    checkLength(request, MAX_PART_BYTES);
    return sessions.answer(grant, session, { offset, body: request.raw });
  }

  function onError(request: FastifyRequest, reply: FastifyReply, _error: unknown, done: () => void): void {
    drainRefusedBody(request, reply);
    done();
  }
  for (const method of ['GET', 'POST', 'PUT'] as const) serve(`${method} /uploads/:sha256`, answer, { onError });
}

function checkLength({ headers }: FastifyRequest, limit: number): void {
  if (Number(headers['content-length'] ?? 0) > limit) throw tooLarge(limit);
}

function tooLarge(limit: number): GridError {
  return new GridError('TOO_LARGE', `the body is larger than the limit of ${limit} bytes`, { path: 'body' });
}

async function readList(request: FastifyRequest, limit: number): Promise<Uint8Array> {
  checkLength(request, limit);
  const { raw, socket } = request;
  const pieces: Buffer[] = [];
  let size = 0;
  socket.setTimeout(LIST_STALL_MS);
  try {
    for await (const piece of raw.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
      if ((size += piece.length) > limit) break;
      pieces.push(piece);
    }
  } catch (cause) {
    throw new GridError('BAD_REQUEST', 'the upload was interrupted', { cause });
  }
  socket.setTimeout(0);
  if (size > limit) throw tooLarge(limit);
  return Buffer.concat(pieces);
}

async function relay({ raw, method, url: path }: FastifyRequest, reply: FastifyReply, address: string): Promise<FastifyReply> {
  const url = new URL(address);
  const headers = { ...framingHeaders(raw), 'content-type': 'application/octet-stream', [RELAYED]: '1' };
  const outgoing = (url.protocol === 'https:' ? httpsRequest : httpRequest)(url, { method, path, headers, agent: pinnedAgent(url) });
  await relayRequest(raw, outgoing, reply.raw).catch((cause: unknown) => {
    throw new GridError('UNREACHABLE', 'the coordinator that has this upload does not answer', { fix: 'try again', cause });
  });
  return reply.hijack();
}
