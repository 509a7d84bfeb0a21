import type { FastifyReply, FastifyRequest } from 'fastify';

import { GridError } from '#runtime/errors.ts';

import { whenClosed } from './requests.ts';

/**
 * Counts large bodies from when they are announced until their request is answered. One that comes without its length counts as the largest
 * that its route takes until all of it is there, and then as what it is: its answer may be a stream that stays open for long.
 *
 * @param limit bytes of all of them together
 * @returns to be told of each request before its body is read. It throws GridError BUSY for one too many
 */
export function holdLargeBodies(limit: number): (request: FastifyRequest, reply: FastifyReply) => void {
  let held = 0;
  return ({ headers, routeOptions, raw: body }, { raw }) => {
    // What is larger than its route takes is refused as that.
    const most = routeOptions.bodyLimit;
    const announced = headers['content-length'];
    let bytes = Math.min(Number(announced ?? most), most);
    if (held + bytes > limit)
      throw new GridError('BUSY', `large requests in progress have reached the limit of ${limit} bytes`, { fix: 'try again in a moment' });
    held += bytes;
    if (announced === undefined) {
      // The socket is asked only here: that takes a part of what a short answer takes.
      const before = body.socket.bytesRead - body.readableLength;
      // Its end may also come after the answer's, when nothing is held any more.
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
