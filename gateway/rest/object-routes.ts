import { UNWANTED_MS } from '#actors/retention/sweep.ts';
import { chunkedUploadUrl, UPLOAD_TTL_SECONDS } from '#actors/services/chunks/upload-token.ts';
import { claimingOf, claimObjects, uploadOwners } from '#actors/services/ownership/claim-objects.ts';
import { admitBytes } from '#actors/services/storage/admit-bytes.ts';
import { verifyObjects } from '#actors/retention/verify-objects.ts';
import { CHUNKED_ABOVE_BYTES } from '#contract/data/uploads.ts';
import { SINGLE_UPLOAD_LIMIT } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import { whenClosed } from '../http/requests.ts';
import type { Serve } from '../http/router.ts';

/** Long, because a full check, and the first sweep after an upgrade, examine every object. */
const SWEEP_TIMEOUT = { timeoutMs: 3_600_000 };

/** Uploads of objects, their verification, and the sweep of those that nothing refers to. */
export function objectRoutes(serve: Serve, { services, host, retention }: GatewayArgs): void {
  serve('POST /api/objects', async ({ body: ref, by }) => {
    const claiming = claimingOf(by);
    const { tenant, person } = claiming;
    const stored = (await claimObjects(services, claiming, [ref], host.clock.wall())).get(ref.sha256);
    // With another size, the stored copy is damaged or the request is wrong. The uploaded bytes decide.
    if (stored?.size === ref.size) return { state: 'present' };
    await admitBytes(services, tenant, ref, host.clock.wall());
    return {
      state: 'missing',
      // For programs such as curl. CorpGrid's clients send batches and chunks.
      ...(ref.size <= SINGLE_UPLOAD_LIMIT && {
        put: await services.objects.presignPut(ref, UPLOAD_TTL_SECONDS, uploadOwners(claiming)[0]),
      }),
      ...(ref.size > CHUNKED_ABOVE_BYTES && {
        chunked: chunkedUploadUrl(services.key, { object: ref, tenant, person }, host.clock.wall()),
        takesBlocks: true,
      }),
    };
  });

  serve('POST /api/objects/verify', ({ body: { quarantine }, reply }) => {
    const closed = new AbortController();
    whenClosed(reply.raw, () => closed.abort(new GridError('UNREACHABLE', 'the client closed the connection')));
    return verifyObjects(services, { quarantine, signal: closed.signal });
  });

  serve('GET /api/objects/unused', async () => {
    const freeable = await services.store.unwantedObjects(host.clock.wall() - UNWANTED_MS, true);
    const all = await services.store.unwantedObjects(Number.MAX_SAFE_INTEGER);
    return { freeableBytes: freeable.bytes, sparedBytes: Math.max(0, all.bytes - freeable.bytes) };
  });

  serve('POST /api/objects/sweep', ({ body }) => retention.sweep(body, SWEEP_TIMEOUT));
}
