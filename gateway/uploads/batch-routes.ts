import { isDeepStrictEqual } from 'node:util';

import type { FastifyRequest } from 'fastify';

import { fileSetProblem } from '#actors/quorum/check-file-set.ts';
import { batchRef, checkUnexpired, readUploadToken } from '#actors/services/chunks/upload-token.ts';
import { claimingOf, missingObjects, uploadOwners } from '#actors/services/ownership/claim-objects.ts';
import { admitBytes } from '#actors/services/storage/admit-bytes.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { freeBytes } from '#runtime/chunks/free-bytes.ts';
import { MAX_BATCH_LENGTH, splitBatch } from '#runtime/chunks/object-batch.ts';
import type { HeldObject } from '#runtime/objects/objects.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';
import { DRAINS_REFUSED_BODY, readBody } from './read-body.ts';
import { ownersOf } from './receive-object.ts';

/** The limit for the bytes of one owner's batches in this coordinator's memory. */
const MAX_HELD_BYTES = 256 * MIB;

/** Uploads of small objects in batches. The objects of a batch share one request, its statements and its flushes. */
export function batchRoutes(serve: Serve, { services, host, diskFull }: GatewayArgs): void {
  const { store, objects, key, receivedOutputs } = services;
  const heldBytes = new Map<string, number>();

  async function receive(
    request: FastifyRequest,
    owners: readonly [string, ...string[]],
    admit: (refs: ObjectRef[]) => Promise<void>,
    onStored?: (object: HeldObject) => Promise<void>,
  ): Promise<{ objects: number }> {
    const [owner] = owners;
    let own = 0;
    function hold(bytes: number): void {
      const total = (heldBytes.get(owner) ?? 0) + bytes;
      if (total > MAX_HELD_BYTES) throw new GridError('BUSY', 'too many uploads are in progress', { fix: 'try again in a few seconds' });
      own += bytes;
      if (total === 0) heldBytes.delete(owner);
      else heldBytes.set(owner, total);
    }
    try {
      const body = await readBody(request, MAX_BATCH_LENGTH, hold);
      const batch = splitBatch(body);
      const refs = batch.map(({ ref }) => ref);
      await admit(refs);
      // The rows come first, so that a sweep cannot delete the new copies. Only verified and durable bytes get an owner.
      await store.recordObjects(refs, host.clock.wall());
      await objects.putAll(batch);
      await store.grantObjects(owners, refs, host.clock.wall());
      for (const object of batch) await onStored?.(object);
      freeBytes(body);
      return { objects: batch.length };
    } finally {
      hold(-own);
    }
  }

  serve('POST /api/objects/missing', async ({ body, by }) => {
    const missing = await missingObjects(services, claimingOf(by), body.objects, host.clock.wall());
    return { missing: missing.map(({ sha256 }) => sha256) };
  });

  serve(
    'POST /api/objects/batch',
    async ({ request, by }) => {
      const full = await diskFull();
      if (full !== null) throw full;
      return receive(request, uploadOwners(claimingOf(by)), (refs) => admitBytes(services, by.tenant, refs, host.clock.wall()));
    },
    DRAINS_REFUSED_BODY,
  );

  serve(
    'PUT /uploads/:sha256/batch',
    async ({ request, params, query }) => {
      const grant = readUploadToken(key, params.sha256, query.token);
      checkUnexpired(grant, host.clock.wall());
      // Unlike new inputs, finished results may use the reserve of the database's disk.
      const { owner } = ownersOf(grant);
      async function admit(refs: ObjectRef[]): Promise<void> {
        if (grant.work !== undefined && isDeepStrictEqual(batchRef(refs), grant.object)) return;
        throw new GridError('FORBIDDEN', 'this URL is signed for other objects', { fix: 'Request a new one from the grid.' });
      }
      return receive(request, [owner, grant.tenant], admit, async ({ ref, bytes }) =>
        receivedOutputs?.add(owner, ref, { problem: await fileSetProblem(objects, ref, bytes), at: host.clock.wall() }),
      );
    },
    DRAINS_REFUSED_BODY,
  );
}
