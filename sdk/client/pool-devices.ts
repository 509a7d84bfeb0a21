import { MAX_LISTED } from '#contract/api/pools.ts';
import { GridError } from '#runtime/errors.ts';

import { findOne } from './find-one.ts';
import type { GridApi } from './grid-api.ts';

/**
 * Adds devices to a pool or removes them, by id, id prefix or name. Nothing changes unless each names exactly one device.
 *
 * @throws GridError NOT_FOUND, or BAD_REQUEST for an ambiguous name
 */
export async function changePoolDevices(api: GridApi, name: string, action: 'add' | 'remove', given: readonly string[]) {
  const all = await api.devices();
  // Revoked devices match only by full id, because a machine that has joined again leaves a revoked device of the same name.
  const named = all.filter(({ id, state }) => state !== 'revoked' || given.includes(id));
  const ids = [...new Set(given.map((one) => findOne(one, named, { what: 'device', list: 'corpgrid devices' })))];
  if (ids.length === 0) throw new GridError('BAD_REQUEST', 'no device was given', { path: 'devices', fix: 'give ids or names of devices' });
  let pool = await api.changePoolDevices(name, action, ids.slice(0, MAX_LISTED));
  for (let at = MAX_LISTED; at < ids.length; at += MAX_LISTED)
    pool = await api.changePoolDevices(name, action, ids.slice(at, at + MAX_LISTED));
  return { pool, ids };
}
