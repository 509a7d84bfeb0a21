import type { FastifyReply, FastifyRequest } from 'fastify';

import { GridError } from '#runtime/errors.ts';

import { whenClosed } from './requests.ts';

/**
 * Limits the memory of large request bodies, each counted from its headers until its response ends. A body without a declared length counts
 * as its route's limit until it has arrived, and then as its real size, because the response may be a long stream.
 *
 * @param limit the total bytes of all such bodies
 * @returns a function to call before a request's body is read. It throws GridError BUSY if the limit would be exceeded
 */
export function holdLargeBodies(limit: number): (request: FastifyRequest, reply: FastifyReply) => void {
  let held = 0;
  return ({ headers, routeOptions, raw: body }, { raw }) => {
    // A body above its route's limit is refused as too large, not as BUSY.
    const max = routeOptions.bodyLimit;
    const announced = headers['content-length'];
    let bytes = Math.min(Number(announced ?? max), max);
    if (held + bytes > limit)
      throw new GridError('BUSY', `large requests in progress have reached the limit of ${limit} bytes`, { fix: 'try again in a moment' });
    held += bytes;
    if (announced === undefined) {
      // The socket's counter is read only in this case, because that is slow relative to a short response.
      const before = body.socket.bytesRead - body.readableLength;
      // The body may end after the response, when `bytes` is already 0.
      body.once('end', () => {
        const read = Math.min(bytes, body.socket.bytesRead - before);
        held += read - bytes;
        bytes = read;
      });
    }
    whenClosed(raw, () => {
      held -= bytes;
      bytes = 0;
    });
  };
}
