import { admitBytes } from '#actors/services/storage/admit-bytes.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../../context.ts';
import type { Serve } from '../../http/router.ts';

/** The upload of one object through the coordinator, as the web UI up to version 0.3.0 sends it. */
export function wholeUploadRoute(serve: Serve, { services, host, diskFull }: GatewayArgs): void {
  serve('PUT /api/objects/:sha256', async ({ params, query, by: { tenant }, request }) => {
    const ref = { ...params, ...query };
    const full = await diskFull();
    if (full !== null) throw full;
    await admitBytes(services, tenant, ref, host.clock.wall());
    // The row comes first, so that a sweep cannot delete a stored copy during the upload. It grants nothing.
    await services.store.recordObjects([ref], host.clock.wall());
    try {
      // `put` reads and hashes the whole body even if the object is stored, which proves that the tenant has the bytes.
      await services.objects.put(request.raw.iterator({ destroyOnReturn: false }), ref);
    } catch (error) {
      throw request.raw.errored === null ? error : new GridError('BAD_REQUEST', 'the upload was interrupted', { cause: error });
    }
    await services.store.grantObjects(tenant, [ref], host.clock.wall());
    return ref;
  });
}
