import type { FastifyRequest } from 'fastify';

import { fileSetProblem } from '#actors/quorum/check-file-set.ts';
import { checkUnexpired, readUploadToken } from '#actors/services/chunks/upload-token.ts';
import { claimingOf, uploadOwners } from '#actors/services/ownership/claim-objects.ts';
import { admitBytes } from '#actors/services/storage/admit-bytes.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { decodedBody, ENCODING_HEADER } from '#runtime/net/deflate-blocks.ts';
import { inLargePieces } from '#runtime/net/large-pieces.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';
import { checkLength, DRAINS_REFUSED_BODY, STALL_MS } from './read-body.ts';
import { ownersOf } from './receive-object.ts';

/** The listing of most file sets is shorter. */
const START_BYTES = 16 * 1024;

/** Uploads of one object in one request, which streams into the store. */
export function wholeRoutes(serve: Serve, { services, host, diskFull }: GatewayArgs): void {
  const { store, objects, key, receivedOutputs } = services;

  /** Returns the object's first bytes. */
  async function receive(request: FastifyRequest, ref: ObjectRef, owners: readonly string[]): Promise<Uint8Array> {
    const { raw, socket, headers } = request;
    checkLength(request, ref.size);
    let start = Buffer.alloc(0);
    async function* body(): AsyncGenerator<Uint8Array> {
      try {
        socket.setTimeout(STALL_MS);
        for await (const piece of decodedBody(inLargePieces(raw), headers[ENCODING_HEADER], ref.size)) {
          if (start.length < START_BYTES) start = Buffer.concat([start, piece.subarray(0, START_BYTES)]);
          // A slow store is no stall of the sender.
          socket.setTimeout(0);
          yield piece;
          socket.setTimeout(STALL_MS);
        }
      } finally {
        socket.setTimeout(0);
      }
    }
    // The row comes first, so that a sweep cannot delete a stored copy during the upload. It grants nothing.
    await store.recordObjects([ref], host.clock.wall());
    try {
      // The whole body is read and hashed even if the object is stored, which proves that the uploader has the bytes.
      await (objects.receive?.(body(), ref) ?? objects.put(body(), ref));
    } catch (error) {
      throw raw.errored === null ? error : new GridError('BAD_REQUEST', 'the upload was interrupted', { cause: error });
    }
    await store.grantObjects(owners, [ref], host.clock.wall());
    return start;
  }

  serve(
    'PUT /api/objects/:sha256',
    async ({ params, query, by, request }) => {
      const ref = { ...params, ...query };
      const full = await diskFull();
      if (full !== null) throw full;
      await admitBytes(services, by.tenant, ref, host.clock.wall());
      await receive(request, ref, uploadOwners(claimingOf(by)));
      return ref;
    },
    DRAINS_REFUSED_BODY,
  );

  serve(
    'PUT /objects/outputs/:sha256',
    async ({ params, query, request }) => {
      const grant = readUploadToken(key, params.sha256, query.token);
      checkUnexpired(grant, host.clock.wall());
      if (grant.work === undefined)
        throw new GridError('FORBIDDEN', 'this URL is signed for another upload', { fix: 'Request a new one from the grid.' });
      const { owner } = ownersOf(grant);
      const start = await receive(request, grant.object, [owner, grant.tenant]);
      // A longer listing is read from the store when the vote arrives.
      if ((await fileSetProblem(objects, grant.object, start)) === null)
        receivedOutputs?.add(owner, grant.object, { problem: null, at: host.clock.wall() });
      return grant.object;
    },
    DRAINS_REFUSED_BODY,
  );
}
