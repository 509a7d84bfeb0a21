import type { Services } from '#actors/services.ts';
import type { UpdateRequest } from '#contract/agent/agent-update.ts';
import type { DeviceRow } from '#store/rows.ts';

import type { UpdateOrder } from './device-update.ts';

const PACKAGE_URL_SECONDS = 3_600;

/** Adds the URL from which the agent downloads the package. */
export async function orderOf({ objects }: Pick<Services, 'objects'>, request: UpdateRequest): Promise<UpdateOrder> {
  return { ...request, package: { ...request.package, get: await objects.presignGet(request.package, PACKAGE_URL_SECONDS) } };
}

/**
 * The stored update of a device that has just connected, or null. A device that runs another release than when the update was stored has
 * been updated in another way.
 */
export async function pendingOrderOf(services: Services<'dropPendingUpdate'>, device: DeviceRow): Promise<UpdateOrder | null> {
  const { id, pendingUpdate, capabilities } = device;
  if (pendingUpdate === undefined || capabilities?.checkOnly === true) return null;
  const { from, ...request } = pendingUpdate;
  if (capabilities?.installation?.release === from) return orderOf(services, request);
  await services.store.dropPendingUpdate(id, request.package.sha256);
  return null;
}
