import type { FastifyInstance } from 'fastify';

/** So long a browser goes by the answer to its question. */
const REMEMBER_SECONDS = 600;

/**
 * Lets pages of other origins use the routes of a scope from a browser, which asks first (CORS). They need a key all the same: nothing here goes by cookies.
 *
 * @param allowed as in `https://app.example`; `*` is any. None: browsers keep all of them out
 */
export function allowOrigins(scope: FastifyInstance, allowed: readonly string[]): void {
  if (allowed.length === 0) return;
  scope.addHook('onRequest', (request, reply, done) => {
    const { origin } = request.headers;
    if (origin !== undefined && (allowed.includes(origin) || allowed.includes('*'))) {
      // On the response itself: most answers go past Fastify.
      reply.raw.setHeader('access-control-allow-origin', origin);
      reply.raw.setHeader('access-control-expose-headers', '*');
    }
    reply.raw.setHeader('vary', 'origin');
    done();
  });
  scope.options('/v1/*', async (request, reply) =>
    reply
      .code(204)
      .headers({
        'access-control-allow-methods': 'GET, POST, DELETE',
        'access-control-allow-headers': request.headers['access-control-request-headers'] ?? 'authorization, content-type',
        'access-control-max-age': REMEMBER_SECONDS,
      })
      .send(),
  );
}
