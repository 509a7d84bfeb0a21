import { request as httpRequest } from 'node:http';
import { request as httpsRequest } from 'node:https';

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';

import { checkUnexpired, readUploadToken } from '#actors/services/chunks/upload-token.ts';
import { maxListBytes } from '#runtime/chunks/chunk-list.ts';
import { MAX_PART_BYTES, type UploadState } from '#runtime/chunks/upload-chunks.ts';
import { GridError } from '#runtime/errors.ts';
import { ENCODING_HEADER } from '#runtime/net/deflate-blocks.ts';
import { pinnedAgent } from '#runtime/net/pinned.ts';
import { framingHeaders, relayRequest } from '#runtime/net/relay-request.ts';

import type { GatewayArgs } from '../context.ts';
import type { Checked, Serve } from '../http/router.ts';
import { checkLength, DRAINS_REFUSED_BODY, readBody } from './read-body.ts';
import { UploadSessions } from './chunked-uploads.ts';

/** Marks a request that a coordinator has relayed, so that none relays it again. */
const RELAYED = 'x-corpgrid-relayed';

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
      checkUnexpired(grant, host.clock.wall());
      const full = await diskFull();
      if (full !== null) throw full;
      return sessions.start(grant, () => readBody(request, maxListBytes(grant.object.size)));
    }
    if (session === undefined) throw new GridError('BAD_REQUEST', 'is missing: POST to this URL to start an upload', { path: 'session' });
    // A load balancer may send each request to another coordinator.
    const holder = cluster?.nodes.find(({ id }) => id !== cluster.id && session.startsWith(`${id}.`));
    if (holder !== undefined && args.lives(holder.id) && request.headers[RELAYED] === undefined)
      return relay(request, reply, holder.address);
    if (request.method !== 'PUT') return sessions.answer(grant, session);
    if (offset === undefined) throw new GridError('BAD_REQUEST', 'is missing: give the position of the first byte', { path: 'offset' });
    checkLength(request, MAX_PART_BYTES);
    return sessions.answer(grant, session, { offset, body: request.raw, encoding: request.headers[ENCODING_HEADER] });
  }

  for (const method of ['GET', 'POST', 'PUT'] as const) serve(`${method} /uploads/:sha256`, answer, DRAINS_REFUSED_BODY);
}

async function relay({ raw, method, url: path }: FastifyRequest, reply: FastifyReply, address: string): Promise<FastifyReply> {
  const url = new URL(address);
  const encoding = raw.headers[ENCODING_HEADER];
  const headers = {
    ...framingHeaders(raw),
    ...(encoding !== undefined && { [ENCODING_HEADER]: encoding }),
    'content-type': 'application/octet-stream',
    [RELAYED]: '1',
  };
  const outgoing = (url.protocol === 'https:' ? httpsRequest : httpRequest)(url, { method, path, headers, agent: pinnedAgent(url) });
  await relayRequest(raw, outgoing, reply.raw).catch((cause: unknown) => {
    throw new GridError('UNREACHABLE', 'the coordinator that has this upload does not answer', { fix: 'try again', cause });
  });
  return reply.hijack();
}
