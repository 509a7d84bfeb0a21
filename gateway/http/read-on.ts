import type { FastifyReply, FastifyRequest } from 'fastify';

/** The most bytes of a refused request's body that are read and discarded. */
const MAX_BYTES = 256 * 1024 * 1024;

/**
 * Drains the body of a refused request. Most clients read the response only after sending everything, so if the connection were closed
 * earlier they would report a broken connection instead of the reason.
 */
export function drainRefusedBody({ raw, headers }: FastifyRequest, reply: FastifyReply): void {
  if (raw.complete || Number(headers['content-length'] ?? 0) > MAX_BYTES) return;
  // Fastify would close the connection to skip the rest. Keep it open; the next request follows the drained body.
  void reply.removeHeader('connection');
  let left = MAX_BYTES;
  raw.resume().on('data', ({ length }: Buffer) => {
    if ((left -= length) < 0) raw.destroy();
  });
}
