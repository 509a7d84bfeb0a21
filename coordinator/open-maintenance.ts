import { X509Certificate } from 'node:crypto';

import type { Maintenance } from '#contract/api/upkeep/maintenance.ts';

import type { DailyBackups } from './daily-backups.ts';
import { openDiskHistory } from './disk-history.ts';
import type { Storage } from './open-storage.ts';
import type { Startup } from './startup.ts';

/** Starts to sample the disk, and returns the function that reads what an admin must watch. */
export async function openMaintenance(
  startup: Startup,
  { services, tls }: Storage,
  backups?: DailyBackups,
): Promise<() => Promise<Maintenance>> {
  const { dataFolder, host, shutdown } = startup;
  const history = await openDiskHistory(dataFolder, host);
  shutdown.add('disk history', () => history.stop());
  return async () => {
    // The disk matters most while the database is down.
    const [disk, sweep] = await Promise.all([history.read(), services.store.sweepStatus().catch(() => undefined)]);
    return {
      at: host.clock.wall(),
      disk,
      backup: backups?.status ?? null,
      ...(sweep && { sweep }),
      certificateEndsAt: tls === undefined ? null : new X509Certificate(tls.cert).validToDate.getTime(),
    };
  };
}
