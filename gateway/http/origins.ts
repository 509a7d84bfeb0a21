import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';

import { isServedOllamaUrl } from '#contract/inference/ollama-routes.ts';

import type { Serve } from './router.ts';

/** How long a browser may cache the response to a preflight request. */
const REMEMBER_SECONDS = 600;

/**
 * Enables CORS for the routes of a scope. Requests still need an API key; no cookies are used.
 *
 * @param allowed origins such as `https://app.example`, or `*` for any. With none, browsers block all other origins
 */
export function allowOrigins(scope: FastifyInstance, serve: Serve, allowed: readonly string[]): void {
  if (allowed.length === 0) return;
  scope.addHook('onRequest', (request, reply, done) => {
    const { origin } = request.headers;
    if (origin !== undefined && (allowed.includes(origin) || allowed.includes('*'))) {
      // On the raw response, because most responses bypass Fastify.
      reply.raw.setHeader('access-control-allow-origin', origin);
      reply.raw.setHeader('access-control-expose-headers', '*');
    }
    reply.raw.setHeader('vary', 'origin');
    done();
  });
  serve('OPTIONS /v1/*', ({ request, reply }) => preflight(request, reply));
  // The grid's REST API is also below `/api`, and stays closed to other origins.
  serve('OPTIONS /api/*', ({ request, reply }) => {
    if (isServedOllamaUrl(request.url)) return preflight(request, reply);
    reply.callNotFound();
    return reply;
  });
}

function preflight({ headers }: FastifyRequest, reply: FastifyReply): FastifyReply {
  return reply
    .headers({
      'access-control-allow-methods': 'GET, POST, DELETE',
      'access-control-allow-headers': headers['access-control-request-headers'] ?? 'authorization, content-type',
      'access-control-max-age': REMEMBER_SECONDS,
    })
    .send();
}
