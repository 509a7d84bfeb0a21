import type { FastifyReply, FastifyRequest } from 'fastify';

/** Applies to a request body that is being discarded. */
const MOST_BYTES = 256 * 1024 * 1024;

/**
 * Lets a client finish a body that was refused. Most clients read the answer only when they have sent everything: where the connection is closed on them
 * before that, they see a broken line and never the reason.
 */
export function readOn({ raw, headers }: FastifyRequest, reply: FastifyReply): void {
  if (raw.complete || Number(headers['content-length'] ?? 0) > MOST_BYTES) return;
  // Fastify closes it, so as not to read the rest. Left open, the next request comes behind the rest of this one.
  void reply.removeHeader('connection');
  let left = MOST_BYTES;
  raw.on('data', ({ length }: Buffer) => {
    if ((left -= length) < 0) raw.destroy();
  });
}
