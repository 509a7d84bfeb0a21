import { X509Certificate } from 'node:crypto';

import type { Maintenance } from '#contract/api/upkeep/maintenance.ts';
import { diskOf, isShort } from '#runtime/os/disk-space.ts';

import type { DailyBackups } from './daily-backups.ts';
import type { Storage } from './open-storage.ts';
import type { Startup } from './startup.ts';

export async function readMaintenance({ dataFolder, host }: Startup, { tls }: Storage, backups?: DailyBackups): Promise<Maintenance> {
  const disk = await diskOf(dataFolder);
  return {
    at: host.clock.wall(),
    disk: { freeBytes: disk.free, totalBytes: disk.total, isShort: isShort(disk) },
    backup: backups?.status ?? null,
    certificateEndsAt: tls === undefined ? null : new X509Certificate(tls.cert).validToDate.getTime(),
  };
}
