import type { MikroORM } from '@mikro-orm/postgresql';

import { Device } from '../../entities/devices.ts';

/** The devices that have connected from another host without TLS since a coordinator last started with it. */

export async function notePlainDevice(orm: MikroORM, id: string): Promise<void> {
  await orm.em.fork().nativeUpdate(Device, { id, plainHttp: false }, { plainHttp: true });
}

/** Leaves out those that can never connect again. */
export function countPlainDevices(orm: MikroORM): Promise<number> {
  return orm.em.fork().count(Device, { plainHttp: true, retired: false, state: { $ne: 'revoked' } });
}

export async function forgetPlainDevices(orm: MikroORM): Promise<void> {
  await orm.em.fork().nativeUpdate(Device, { plainHttp: true }, { plainHttp: false });
}
